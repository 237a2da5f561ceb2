//! What a Seawall program gets from the machine it runs on: tasks, time, randomness, disk, network.
//!
//! Everything that depends on the machine goes through the installed [`World`]. In production, that is one
//! [`real::RealWorld`] for the process (tokio, files, sockets). The simulator installs a seeded one for its thread.
//! Without a world, every call panics, so that nothing reaches the real machine unnoticed. Clippy (`clippy.toml`)
//! refuses the clocks, threads, files and sockets that are wrapped here in the rest of the workspace.

pub mod backoff;
pub mod disk;
pub mod local;
pub mod log_line;
pub mod net;
pub mod probe;
pub mod process;
pub mod random;
pub mod real;
pub mod shared_file;
mod shell;
pub mod task;
pub mod time;
pub mod watch;
mod world;

pub use shell::shell_word;
pub use world::{World, install, install_for_thread};
