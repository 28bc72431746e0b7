//! A simulated disk: after a power failure, unsynced writes may be intact, lost or torn.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use redb::BackendError;
use redb::{Database, StorageBackend};

use super::super::seal::Seal;
use super::super::time::sleep;
use super::Store;

/// The unit of atomic writes.
const SECTOR: usize = 512;

/// The contents of the database and of the write-ahead log.
pub(in crate::log) type DiskImage = [Vec<u8>; 2];
const DATABASE: usize = 0;
const WAL: usize = 1;

/// One disk. Clones are the same one.
#[derive(Clone, Debug)]
pub(in crate::log) struct SimulatedDisk(Arc<Mutex<Platter>>);

#[derive(Debug)]
struct Platter {
    /// The durable content.
    synced: DiskImage,
    /// The content that reads return.
    now: DiskImage,
    /// The unsynced writes, in order, each with its file.
    unsynced: Vec<(usize, Write)>,
    /// Counts power failures, each of which invalidates open handles.
    life: u64,
    /// The power goes after this many more writes and syncs.
    cut_in: Option<u32>,
    /// The log has its name: until then it is recreated at each start.
    is_named: bool,
    slow: bool,
    random: SmallRng,
}

#[derive(Debug)]
enum Write {
    Bytes(usize, Vec<u8>),
    Length(usize),
}

impl Write {
    fn apply(&self, bytes: &mut Vec<u8>) {
        match self {
            Write::Length(length) => bytes.resize(*length, 0),
            Write::Bytes(at, new) => {
                let end = at + new.len();
                if bytes.len() < end {
                    bytes.resize(end, 0);
                }
                bytes[*at..end].copy_from_slice(new);
            }
        }
    }
}

impl Platter {
    /// The content is not a log yet.
    fn clear(&mut self) {
        (self.synced, self.now) = Default::default();
        self.unsynced.clear();
    }

    /// Each unsynced write is kept, lost or torn.
    fn cut_power(&mut self) {
        let Platter { synced, now, unsynced, life, cut_in, random, .. } = self;
        *life += 1;
        *cut_in = None;
        let kept_of_all = [0.0, 0.5, 0.9, 1.0][random.random_range(0..4)];
        for (file, write) in unsynced.drain(..) {
            let synced = &mut synced[file];
            if !random.random_bool(kept_of_all) {
                continue;
            }
            match write {
                Write::Bytes(at, mut bytes) if random.random_bool(0.3) => {
                    bytes.truncate(random.random_range(0..=bytes.len() / SECTOR) * SECTOR);
                    Write::Bytes(at, bytes).apply(synced);
                }
                whole => whole.apply(synced),
            }
        }
        now.clone_from(synced);
    }
}

impl SimulatedDisk {
    pub(in crate::log) fn new(seed: u64) -> SimulatedDisk {
        SimulatedDisk(Arc::new(Mutex::new(Platter {
            synced: DiskImage::default(),
            now: DiskImage::default(),
            unsynced: Vec::new(),
            life: 0,
            cut_in: None,
            is_named: false,
            slow: false,
            random: SmallRng::seed_from_u64(seed),
        })))
    }

    fn lock(&self) -> MutexGuard<'_, Platter> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Syncs take long from now on, or no longer.
    pub(in crate::log) fn set_slow(&self, slow: bool) {
        self.lock().slow = slow;
    }

    /// Cuts the power.
    pub(in crate::log) fn cut_power(&self) {
        self.lock().cut_power();
    }

    /// Schedules a power failure after this many more writes and syncs, or cancels it.
    pub(in crate::log) fn cut_power_in(&self, writes: Option<u32>) {
        self.lock().cut_in = writes;
    }

    /// How often the power has gone.
    pub(in crate::log) fn power_cuts(&self) -> u64 {
        self.lock().life
    }

    /// The durable content.
    pub(in crate::log) fn save(&self) -> DiskImage {
        self.lock().synced.clone()
    }

    /// Replaces the content with another disk's, or with an older one. The disk must not be open.
    pub(in crate::log) fn put_back(&self, saved: &DiskImage) {
        let mut disk = self.lock();
        disk.cut_power();
        disk.synced.clone_from(saved);
        disk.now.clone_from(saved);
    }

    /// How long the next sync takes.
    fn sync_time(&self) -> Duration {
        let mut disk = self.lock();
        let slow = disk.slow;
        let range = if slow { 20_000..300_000 } else { 100..3_000 };
        Duration::from_micros(disk.random.random_range(range))
    }

    /// The log on this disk.
    pub(in crate::log) fn open(&self, seal: Arc<Seal>) -> io::Result<Store> {
        let life = self.lock().life;
        let backend = |file| Backend { disk: self.clone(), file, life };
        if !self.lock().is_named {
            self.lock().clear();
            let made = Database::builder().create_with_backend(backend(DATABASE));
            made.and_then(Database::close).map_err(io::Error::other)?;
            self.lock().is_named = true;
        }
        let disk = self.clone();
        let (store, writer) = Store::of(
            |builder| builder.create_with_backend(backend(DATABASE)),
            backend(WAL),
            seal,
        )?;
        tokio::spawn(writer.run(move || sleep(disk.sync_time())));
        Ok(store)
    }
}

/// An open handle to a file of the disk.
#[derive(Debug)]
struct Backend {
    disk: SimulatedDisk,
    file: usize,
    life: u64,
}

impl Backend {
    fn reach(&self) -> io::Result<MutexGuard<'_, Platter>> {
        let disk = self.disk.lock();
        if disk.life == self.life { Ok(disk) } else { Err(power_is_gone()) }
    }

    /// Like [`Backend::reach`], for one more write or sync.
    fn reach_to_change(&self) -> io::Result<MutexGuard<'_, Platter>> {
        let mut disk = self.reach()?;
        match disk.cut_in {
            Some(0) => {
                disk.cut_power();
                return Err(power_is_gone());
            }
            Some(left) => disk.cut_in = Some(left - 1),
            None => {}
        }
        Ok(disk)
    }
}

fn power_is_gone() -> io::Error {
    io::Error::other("the power is gone")
}

impl StorageBackend for Backend {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.reach()?.now[self.file].len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let disk = self.reach()?;
        let at = usize::try_from(offset).map_err(io::Error::other)?;
        let bytes = disk.now[self.file].get(at..at + out.len());
        out.copy_from_slice(bytes.ok_or(io::Error::from(io::ErrorKind::UnexpectedEof))?);
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let length = usize::try_from(len).map_err(io::Error::other)?;
        Ok(self.change(Write::Length(length))?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let mut disk = self.reach_to_change()?;
        let Platter { synced, unsynced, .. } = &mut *disk;
        for (file, write) in unsynced.extract_if(.., |(file, _)| *file == self.file) {
            write.apply(&mut synced[file]);
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let at = usize::try_from(offset).map_err(io::Error::other)?;
        Ok(self.change(Write::Bytes(at, data.to_vec()))?)
    }
}

impl Backend {
    fn change(&self, write: Write) -> io::Result<()> {
        let mut disk = self.reach_to_change()?;
        write.apply(&mut disk.now[self.file]);
        disk.unsynced.push((self.file, write));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use zeroize::Zeroizing;

    use super::*;

    #[tokio::test]
    async fn a_log_opens_whenever_the_power_went_while_it_was_made() {
        let seal = Arc::new(Seal::new(&Zeroizing::new([9; 32])).expect("random bytes"));
        let mut cuts = 0;
        loop {
            let disk = SimulatedDisk::new(u64::from(cuts));
            disk.cut_power_in(Some(cuts));
            let first = disk.open(seal.clone());
            disk.cut_power_in(None);
            if disk.power_cuts() == 0 {
                break;
            }
            drop(first);
            let store = disk.open(seal.clone()).unwrap_or_else(|e| panic!("{cuts} writes: {e}"));
            assert!(store.is_new());
            cuts += 1;
        }
        assert!(cuts > 3, "making a log takes more than {cuts} writes");
    }
}
