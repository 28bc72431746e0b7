//! One TCP stream through an encrypted network's tunnels, beside the same through WireGuard alone.
//!
//! Ours is VXLAN in the data plane's device, between two network namespaces. The peers have no VXLAN.

use std::fs::File;
use std::io::{self, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use data_encoding::BASE64;
use nix::sched::{CloneFlags, setns};
use tokio::runtime::Runtime;
use wireguard::{Device, PeerChange, PrivateKey, Settings};

use crate::cluster::SWARMCTL;
use crate::report::Report;

const PORT: u16 = 4_787;
const MTU: u16 = 1_420;
const TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, PartialEq)]
enum Mode {
    Userspace,
    Kernel,
}

/// A network namespace. Host `n` is 192.0.2.n, 10.1.0.n inside WireGuard, and 10.2.0.n inside VXLAN.
struct Host {
    number: u8,
    /// Also that of its device, because wireguard-go's sockets are not per namespace.
    name: String,
    key: PrivateKey,
    device: Option<Device>,
    process: Option<Child>,
}

pub fn measure(rounds: u32, duration: Duration, report: &mut Report) -> Result<()> {
    let runtime = Runtime::new()?;
    let mut modes = vec![(Mode::Userspace, "in userspace", "wireguard-go")];
    match Host::new(1)?.run("ip link add wg0 type wireguard") {
        Ok(()) => modes.push((Mode::Kernel, "in the kernel", "plain WireGuard")),
        Err(_) => eprintln!("this kernel has no WireGuard, so only userspace is measured"),
    }
    for (mode, place, peer) in modes {
        let name = format!("Encrypted network {place}, one TCP stream: Mbit/s");
        for _ in 0..rounds {
            let ours = pair(|host, other| host.start_ours(other, mode, &runtime))?;
            report.add(&name, SWARMCTL, stream(ours, Ipv4Addr::new(10, 2, 0, 2), duration)?);
            let plain = pair(|host, other| host.start_plain(other, mode))?;
            report.add(&name, peer, stream(plain, Ipv4Addr::new(10, 1, 0, 2), duration)?);
        }
    }
    Ok(())
}

fn pair(start: impl Fn(&mut Host, &Host) -> Result<()>) -> Result<[Host; 2]> {
    let (mut one, mut two) = (Host::new(1)?, Host::new(2)?);
    one.run(&format!("ip link add eth0 type veth peer name eth0 netns {}", two.name))?;
    one.set_up("eth0", "192.0.2", 1_500)?;
    two.set_up("eth0", "192.0.2", 1_500)?;
    start(&mut one, &two)?;
    start(&mut two, &one)?;
    Ok([one, two])
}

/// Megabits a second that arrive.
fn stream([one, two]: [Host; 2], to: Ipv4Addr, duration: Duration) -> Result<f64> {
    let listener = two.inside(|| TcpListener::bind((to, 0)))?;
    let mut sender = one.inside(|| TcpStream::connect_timeout(&listener.local_addr()?, TIMEOUT))?;
    let (mut receiver, _) = listener.accept()?;
    sender.set_write_timeout(Some(TIMEOUT))?;
    receiver.set_read_timeout(Some(TIMEOUT))?;
    let (started, block) = (Instant::now(), vec![0; 1 << 17]);
    std::thread::spawn(
        move || while started.elapsed() < duration && sender.write_all(&block).is_ok() {},
    );
    let bytes = io::copy(&mut receiver, &mut io::sink())?;
    Ok(bytes as f64 * 8e-6 / started.elapsed().as_secs_f64())
}

impl Host {
    fn new(number: u8) -> Result<Host> {
        let (name, key) =
            (format!("bench{}x{number}", std::process::id()), PrivateKey::generate()?);
        run(&format!("ip netns add {name}"))?;
        Ok(Host { number, name, key, device: None, process: None })
    }

    fn start_ours(&mut self, other: &Host, mode: Mode, runtime: &Runtime) -> Result<()> {
        if mode == Mode::Kernel {
            self.run(&format!("ip link add {} type wireguard", self.name))?;
        }
        let settings =
            Settings { name: self.name.clone(), key: self.key.clone(), port: PORT, mtu: MTU };
        let mut device = self.inside(|| match mode {
            Mode::Kernel => runtime.block_on(Device::kernel(settings)),
            Mode::Userspace => Device::userspace(settings),
        })?;
        let remote = Ipv4Addr::new(10, 1, 0, other.number);
        let (key, endpoint) = (other.key.public(), Some(other.endpoint()));
        runtime.block_on(device.change(PeerChange::Set {
            key,
            allowed: vec![(remote, 32)],
            endpoint,
        }))?;
        self.device = Some(device);
        self.set_up(&self.name, "10.1.0", MTU)?;
        self.run(&format!("ip link add vx0 type vxlan id 1 dstport 4789 remote {remote}"))?;
        self.set_up("vx0", "10.2.0", MTU - 50)
    }

    fn start_plain(&mut self, other: &Host, mode: Mode) -> Result<()> {
        let name = &self.name;
        if mode == Mode::Kernel {
            self.run(&format!("ip link add {name} type wireguard"))?;
        } else {
            let mut command = Command::new("ip");
            command.args(["netns", "exec", name, "wireguard-go", "--foreground", name]);
            self.process = Some(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?);
        }
        let mut file = tempfile::NamedTempFile::new()?;
        file.write_all(BASE64.encode(self.key.as_bytes()).as_bytes())?;
        let configure = format!(
            "wg set {name} listen-port {PORT} private-key {} peer {} endpoint {} allowed-ips 10.1.0.0/24",
            file.path().display(),
            BASE64.encode(&other.key.public()),
            other.endpoint()
        );
        let started = Instant::now();
        while let Err(error) = self.run(&configure) {
            ensure!(
                started.elapsed() < TIMEOUT,
                "are wireguard-go and wireguard-tools installed? {error}"
            );
            std::thread::sleep(Duration::from_millis(100));
        }
        self.set_up(name, "10.1.0", MTU)
    }

    fn endpoint(&self) -> SocketAddr {
        ([192, 0, 2, self.number], PORT).into()
    }

    fn set_up(&self, link: &str, network: &str, mtu: u16) -> Result<()> {
        self.run(&format!("ip address add {network}.{}/24 dev {link}", self.number))?;
        self.run(&format!("ip link set {link} mtu {mtu} txqueuelen 4096 up"))
    }

    fn run(&self, line: &str) -> Result<()> {
        run(&format!("ip netns exec {} {line}", self.name))
    }

    fn inside<T: Send>(&self, work: impl FnOnce() -> io::Result<T> + Send) -> Result<T> {
        let namespace = File::open(format!("/run/netns/{}", self.name))?;
        let entered = || {
            setns(namespace, CloneFlags::CLONE_NEWNET)?;
            Ok(work()?)
        };
        std::thread::scope(|scope| scope.spawn(entered).join())
            .map_err(|_| anyhow!("a thread panicked"))?
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = process.kill().and_then(|()| process.wait());
            let _ = std::fs::remove_file(format!("/run/wireguard/{}.sock", self.name));
        }
        let _ = run(&format!("ip netns del {}", self.name));
    }
}

fn run(line: &str) -> Result<()> {
    let mut words = line.split(' ');
    let output = Command::new(words.next().context("no program")?).args(words).output()?;
    ensure!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
