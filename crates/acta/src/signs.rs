//! Signs of life: files that only the kernel keeps alive for a process, so that others on its machine can prove its end.
//!
//! A sign is a Unix socket, which refuses connections once its process is gone, or on Windows an open file. Unlike a
//! process id, that also holds across containers. A sign that is missing or unreadable proves nothing.
//!
//! The Python and TypeScript clients use the same folders and names.

use std::fs;
use std::io::Result;
use std::path::{Path, PathBuf};
use std::time::Duration;

use acta_core::model::HolderId;
use acta_core::value::sha256;

/// A claim that was on its way may still take jobs for a dead worker. So a death is reported again after this time.
pub(crate) const ECHO: Duration = Duration::from_secs(3);

/// The signs of the workers that use one ledger.
#[derive(Debug)]
pub(crate) struct Signs {
    folders: Vec<PathBuf>,
    prefix: String,
}

/// A worker's own sign. Dropping it removes it.
#[derive(Debug)]
pub(crate) struct Sign {
    path: PathBuf,
    held: Option<system::Held>,
}

impl Drop for Sign {
    fn drop(&mut self) {
        // On Windows, a file can be removed while it is open.
        remove(&self.path);
        self.held = None;
    }
}

/// Removes a sign and the file beside it. Another worker may have been quicker.
fn remove(sign: &Path) {
    let _ = fs::remove_file(sign);
    let _ = fs::remove_file(sign.with_extension("stream"));
}

impl Signs {
    /// `circle` is the ledger's id, which a worker with a token follows with a space and that token.
    pub(crate) fn of(circle: &str) -> Self {
        // A folder may be shared with another machine, whose signs would all look dead.
        let machine = system::machine();
        let folders = if machine.is_some() { system::folders() } else { Vec::new() };
        Self {
            folders,
            prefix: format!("{}-", &sha256(format!("{} {circle}", machine.unwrap_or_default().trim()))[..16]),
        }
    }

    /// Puts up a sign in each folder that allows one.
    pub(crate) fn put_up(&self, id: HolderId) -> Vec<Sign> {
        let put_up = |folder: &PathBuf| {
            let path = folder.join(format!("{}{id}", self.prefix));
            let sign = Sign { held: Some(system::hold(&path).ok()?), path };
            // Some file systems cannot tell.
            (!system::is_dead(&sign.path)).then_some(sign)
        };
        self.folders.iter().filter_map(put_up).collect()
    }

    /// The workers whose processes have ended.
    pub(crate) fn dead(&self) -> impl Iterator<Item = HolderId> {
        let entries = self.folders.iter().filter_map(|folder| fs::read_dir(folder).ok()).flatten().flatten();
        entries.filter_map(|entry| {
            let id = entry.file_name().to_str()?.strip_prefix(&self.prefix)?.parse().ok()?;
            system::is_dead(&entry.path()).then_some(id)
        })
    }

    pub(crate) fn take_down(&self, id: HolderId) {
        for folder in &self.folders {
            remove(&folder.join(format!("{}{id}", self.prefix)));
        }
    }
}

/// The folders in which this user's processes find each other. Nobody else can write to them.
pub fn private_folders() -> Vec<PathBuf> {
    system::folders()
}

/// Those of these workers whose processes have ended on this machine, under whatever address they knew the ledger. It
/// looks only in `/dev/shm`, which no other machine can share.
pub(crate) fn dead_among(is_wanted: impl Fn(HolderId) -> bool) -> Vec<HolderId> {
    let folders = if cfg!(target_os = "linux") { system::folders() } else { Vec::new() };
    let folders = folders.into_iter().filter(|folder| folder.starts_with("/dev/shm"));
    let entries = folders.filter_map(|folder| fs::read_dir(folder).ok()).flatten().flatten();
    let dead = entries.filter_map(|entry| {
        let id = entry.file_name().to_str()?.split_once('-')?.1.parse().ok()?;
        (is_wanted(id) && system::is_dead(&entry.path())).then_some(id)
    });
    dead.collect()
}

#[cfg(unix)]
mod system {
    use std::io::ErrorKind;
    use std::os::unix::fs::{DirBuilderExt, MetadataExt};
    use std::os::unix::net::{UnixDatagram, UnixStream};

    use super::{Path, PathBuf, Result, fs};

    pub(super) type Held = UnixDatagram;

    pub(super) fn machine() -> Option<String> {
        if cfg!(target_os = "linux") {
            fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()
        } else {
            Some(acta_store::host_name())
        }
    }

    /// A container that Docker restarts keeps `/tmp`. One in Kubernetes keeps `/dev/shm`, as does a service to
    /// which systemd gives a private `/tmp`. `TMPDIR` is ignored, because siblings may have different ones.
    pub(super) fn folders() -> Vec<PathBuf> {
        let user = rustix::process::geteuid().as_raw();
        let is_private = |folder: &PathBuf| {
            let _ = fs::DirBuilder::new().mode(0o700).create(folder);
            fs::symlink_metadata(folder).is_ok_and(|it| it.is_dir() && it.uid() == user && it.mode() & 0o022 == 0)
        };
        ["/dev/shm", "/tmp"].iter().map(|parent| format!("{parent}/acta-{user}").into()).filter(is_private).collect()
    }

    /// The socket gets its name only once it is ready, because until then it looks dead.
    pub(super) fn hold(path: &Path) -> Result<Held> {
        let unready = path.with_extension("new");
        let socket = UnixDatagram::bind(&unready)?;
        // Node.js can probe only with a stream. This file tells it that such a probe is refused only after a death.
        if !UnixStream::connect(&unready).is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused) {
            fs::write(path.with_extension("stream"), "")?;
        }
        fs::rename(unready, path).map(|()| socket)
    }

    pub(super) fn is_dead(path: &Path) -> bool {
        refuses_all(path, |error| error.kind() == ErrorKind::ConnectionRefused)
    }

    /// Node.js holds a stream socket, and gVisor refuses a probe of the wrong type. So both types must be refused.
    fn refuses_all(path: &Path, is_refusal: fn(std::io::Error) -> bool) -> bool {
        UnixDatagram::unbound().is_ok_and(|probe| probe.connect(path).is_err_and(is_refusal))
            && UnixStream::connect(path).is_err_and(is_refusal)
    }

    #[test]
    fn a_sign_tells_node_to_trust_a_refusal_and_leaves_nothing_behind() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("sign");
        let sign = super::Sign { held: Some(hold(&path).unwrap()), path };
        assert!(folder.path().join("sign.stream").exists());
        drop(sign);
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_live_socket_of_either_type_is_not_dead_where_the_wrong_type_is_refused() {
        let as_in_gvisor = |error: std::io::Error| {
            error.kind() == ErrorKind::ConnectionRefused
                || error.raw_os_error() == Some(rustix::io::Errno::PROTOTYPE.raw_os_error())
        };
        let folder = tempfile::tempdir().unwrap();
        let paths = ["stream", "datagram"].map(|name| folder.path().join(name));
        let held = (std::os::unix::net::UnixListener::bind(&paths[0]).unwrap(), hold(&paths[1]).unwrap());
        assert!(!paths.iter().any(|path| refuses_all(path, as_in_gvisor)));
        drop(held);
        assert!(paths.iter().all(|path| refuses_all(path, as_in_gvisor)));
    }
}

#[cfg(windows)]
mod system {
    use std::os::windows::fs::OpenOptionsExt;

    use super::{Path, PathBuf, Result, fs};

    pub(super) type Held = fs::File;

    pub(super) fn machine() -> Option<String> {
        std::env::var("COMPUTERNAME").ok()
    }

    pub(super) fn folders() -> Vec<PathBuf> {
        let folder = std::env::temp_dir().join("acta-workers");
        Vec::from_iter(fs::create_dir_all(&folder).is_ok().then_some(folder))
    }

    pub(super) fn hold(path: &Path) -> Result<Held> {
        fs::File::create_new(path)
    }

    /// A file can be opened without sharing only if no process has it open.
    pub(super) fn is_dead(path: &Path) -> bool {
        fs::OpenOptions::new().read(true).share_mode(0).open(path).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sign_is_dead_only_once_it_is_closed_and_only_for_its_own_ledger() {
        let place = crate::internal::random_hex::<8>().unwrap();
        let (signs, id) = (Signs::of(&place), "0123456789abc".parse().unwrap());
        let mut own = signs.put_up(id);
        assert!(!own.is_empty());
        assert_eq!(signs.dead().count(), 0);
        own[0].held = None;
        assert_eq!(signs.dead().collect::<Vec<_>>(), [id]);
        assert_eq!(Signs::of(&format!("{place} and more")).dead().count(), 0);
        signs.take_down(id);
        assert_eq!(signs.dead().count(), 0);
    }
}
