//! A destination of a run, and its disk.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use crate::destination::{DestinationServer, ProxyMode};
use crate::disk::SmallDisk;
use crate::net::Host;
use crate::scenario::DestinationPlan;
use crate::tool::Source;

/// The keys of encrypted destinations, from the tests of the `age` project.
const RECIPIENT: &str = "age1t7rxyev2z3rw82stdlrrepyc39nvn86l5078zqkf5uasdy86jp6svpy7pa";
const IDENTITY: &str = "AGE-SECRET-KEY-1GQ9778VQXMMJVE8SK7J6VT8UJ4HDQAJUVSFCWCM02D8GEWQ72PVQ2Y5J33";

/// A destination.
pub struct Destination {
    name: String,
    server: Mutex<Box<dyn DestinationServer>>,
    disk: Option<SmallDisk>,
    /// The file with its private key, if it is encrypted.
    identity: Option<PathBuf>,
}

impl Destination {
    /// Starts it on `host`. Its files are in a directory of `run` with its name.
    pub(crate) fn start(plan: &DestinationPlan, host: &Host, run: &Path) -> io::Result<Self> {
        let data = run.join(plan.name());
        fs::create_dir_all(&data)?;
        let disk = plan.size.map(|mebibytes| SmallDisk::mount(&data, u64::from(mebibytes) << 20)).transpose()?;
        let server = Mutex::new(plan.kind.start(plan.name(), host, run, &data)?);
        let identity = plan.encrypted.then(|| run.join("identity.txt"));
        identity.iter().try_for_each(|path| fs::write(path, IDENTITY))?;
        Ok(Self { name: plan.name().to_owned(), server, disk, identity })
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its separate file system, if it has one.
    pub fn disk(&self) -> Option<&SmallDisk> {
        self.disk.as_ref()
    }

    /// Its entry in the `destinations` section of `node.yml`, with these additional keys.
    pub(crate) fn configuration(&self, options: &BTreeMap<String, String>) -> String {
        let options = options.iter().map(|(key, value)| format!("{key}: {value}"));
        let encrypt = self.identity.as_ref().map(|_| format!("encrypt: {{ recipients: [ {RECIPIENT} ] }}"));
        let lines = self.server.lock().yaml().into_iter().chain(options).chain(encrypt);
        lines.enumerate().map(|(index, line)| format!("  {} {line}\n", if index == 0 { "-" } else { " " })).collect()
    }

    /// What `seawall restore` needs to restore a database from here.
    pub fn source(&self, database: &str) -> Source {
        let source = self.server.lock().source(database);
        let environment = source.environment.into_iter().map(|(key, value)| (key.into(), value.into())).collect();
        Source { arguments: self.identity().into_iter().flatten().chain([source.url.into()]).collect(), environment }
    }

    /// The arguments that let a restore decrypt it, if it is encrypted.
    pub(crate) fn identity(&self) -> Option<[OsString; 2]> {
        self.identity.as_ref().map(|path| ["--identity".into(), path.into()])
    }

    /// Takes it away at once. Its data stays.
    ///
    /// # Errors
    /// If it cannot be taken away.
    pub fn kill(&self) -> io::Result<()> {
        self.server.lock().kill()
    }

    /// Brings it back with the same data.
    ///
    /// # Errors
    /// If it does not start or answer.
    pub fn start_again(&self) -> io::Result<()> {
        self.server.lock().start_again()
    }

    /// Pauses it.
    ///
    /// # Errors
    /// If this kind cannot be paused.
    pub fn pause(&self) -> io::Result<()> {
        self.server.lock().pause()
    }

    /// Resumes it.
    ///
    /// # Errors
    /// If this kind cannot be paused.
    pub fn resume(&self) -> io::Result<()> {
        self.server.lock().resume()
    }

    /// Sets the mode of its proxy.
    ///
    /// # Errors
    /// If it has none.
    pub fn set_proxy(&self, mode: ProxyMode) -> io::Result<()> {
        let server = self.server.lock();
        let proxy =
            server.proxy().ok_or_else(|| io::Error::other(format!("there is no proxy in front of {}", self.name)))?;
        proxy.set_mode(mode);
        Ok(())
    }
}
