//! Other programs on this machine.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::{fs, io};

use super::socket_path::SocketPath;

/// Checks that a program listens at this socket, and that this user may call it. This blocks.
///
/// # Errors
/// Why no connection is possible.
pub fn check_socket(path: &Path) -> io::Result<()> {
    UnixStream::connect(&*SocketPath::open(path)?).map(drop)
}

/// The command lines of the processes that have the same working directory as this one. This blocks.
///
/// Anybody can start a process there. So only those of this user and of the directory's owner count.
pub fn command_lines_here() -> Vec<Vec<OsString>> {
    let (Ok(here), Ok(processes)) = (fs::metadata("."), fs::read_dir("/proc")) else { return Vec::new() };
    let trusted = [rustix::process::geteuid().as_raw(), here.uid()];
    let command_line = |process: fs::DirEntry| {
        process.file_name().to_str()?.parse::<u32>().ok()?;
        let directory = fs::metadata(process.path().join("cwd")).ok()?;
        if (directory.dev(), directory.ino()) != (here.dev(), here.ino())
            || !trusted.contains(&process.metadata().ok()?.uid())
        {
            return None;
        }
        let line = fs::read(process.path().join("cmdline")).ok()?;
        Some(
            line.strip_suffix(b"\0")?.split(|byte| *byte == 0).map(|word| OsStr::from_bytes(word).to_owned()).collect(),
        )
    };
    processes.flatten().filter_map(command_line).collect()
}
