//! The views of a machine's health beside `seawall status`: `/safe`, and heartbeats.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use super::machine::Machine;
use crate::stage::Stage;
use crate::watch::Stopper;

/// How often to look for a heartbeat.
const POLL: Duration = Duration::from_millis(50);

/// How often to ask for `/safe`.
const PERIOD: Duration = Duration::from_secs(2);

/// How long a request or an answer may take.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Where a machine serves `/safe`, and where its heartbeats arrive.
pub(super) struct Views<'a> {
    stage: &'a Stage,
    machine: &'a Machine,
    http: SocketAddr,
    listener: TcpListener,
    beats: AtomicU64,
}

impl<'a> Views<'a> {
    /// For a machine that may use this port of its host.
    pub(super) fn new(stage: &'a Stage, machine: &'a Machine, port: u16) -> io::Result<Self> {
        let host = machine.service.host();
        let address = host.address();
        let listener = host.within(move || TcpListener::bind((address, 0)))?;
        listener.set_nonblocking(true)?;
        Ok(Self { stage, machine, http: (address, port).into(), listener, beats: AtomicU64::new(0) })
    }

    /// What `seawall.yml` says of them.
    pub(super) fn keys(&self) -> io::Result<String> {
        Ok(format!("http: \"{}\"\nhttp-insecure: true\n{}", self.http, self.alerts()?))
    }

    /// What the other machines of its cluster need of that: whichever leads sends the heartbeats.
    pub(super) fn alerts(&self) -> io::Result<String> {
        Ok(format!("alerts: {{ heartbeat: \"http://{}/\", after: 4s }}\n", self.listener.local_addr()?))
    }

    /// Records what they say, until it is stopped.
    pub(super) fn watch(&self, stopper: &Stopper) {
        let mut asked = Instant::now();
        while !stopper.wait(POLL) {
            // Whoever does not answer is not green.
            let _ = self.take_heartbeat();
            if asked.elapsed() >= PERIOD {
                let _ = self.ask();
                asked = Instant::now();
            }
        }
    }

    /// Checks that they work: `/safe` is green, and there was a heartbeat.
    pub(super) fn are_green(&self) -> Result<(), String> {
        match self.ask().map_err(|error| format!("/safe: {error}"))? {
            false => Err("/safe is not green".to_owned()),
            true if self.beats.load(Ordering::Relaxed) == 0 => Err("there was no heartbeat".to_owned()),
            true => Ok(()),
        }
    }

    fn ask(&self) -> io::Result<bool> {
        let (http, asked_ms) = (self.http, self.stage.recorder().elapsed_ms());
        let mut stream = self.machine.service.host().within(move || TcpStream::connect_timeout(&http, TIMEOUT))?;
        stream.write_all(format!("GET /safe HTTP/1.1\r\nHost: {http}\r\nConnection: close\r\n\r\n").as_bytes())?;
        let said = first_line(&stream)?;
        let is_green = said.contains(" 200");
        self.machine.saw("/safe", asked_ms, is_green, said);
        Ok(is_green)
    }

    fn take_heartbeat(&self) -> io::Result<()> {
        let (mut stream, _) = self.listener.accept()?;
        let arrived_ms = self.stage.recorder().elapsed_ms();
        let said = first_line(&stream)?;
        let answered = stream.write_all(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n");
        self.machine.saw("heartbeat", arrived_ms, true, said);
        self.beats.fetch_add(1, Ordering::Relaxed);
        answered
    }
}

fn first_line(stream: &TcpStream) -> io::Result<String> {
    stream.set_read_timeout(Some(TIMEOUT))?;
    BufReader::new(stream).lines().next().ok_or(io::ErrorKind::UnexpectedEof)?
}
