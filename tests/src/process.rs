//! A command that runs beside the test, and whose output is printed as it comes.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::Result;

pub struct Running {
    child: Child,
    began: Instant,
    output: JoinHandle<String>,
}

pub struct Exit {
    /// `None` after a signal.
    pub code: Option<i32>,
    /// Standard output and standard error.
    pub output: String,
    pub took: Duration,
}

impl Running {
    /// `label` begins each printed line.
    pub fn start(mut command: Command, label: String) -> Result<Self> {
        let (reader, writer) = std::io::pipe()?;
        let child = command.stdout(writer.try_clone()?).stderr(writer).spawn()?;
        let began = Instant::now();
        let output = thread::spawn(move || {
            let mut output = String::new();
            for line in BufReader::new(reader).lines().map_while(Result::ok) {
                println!("  {label} {:5.1} s | {line}", began.elapsed().as_secs_f64());
                output += &format!("{line}\n");
            }
            output
        });
        Ok(Self { child, began, output })
    }

    pub fn wait(mut self) -> Result<Exit> {
        let (status, took) = (self.child.wait()?, self.began.elapsed());
        let output = self.output.join().expect("no panic");
        if !status.success() {
            println!("  {status} after {took:.1?}");
        }
        Ok(Exit { code: status.code(), output, took })
    }

    /// Ends the client with no chance to help. It would ignore SIGINT if a script ran the test in
    /// the background.
    pub fn kill(mut self) -> Result<Exit> {
        self.child.kill()?;
        self.wait()
    }
}
