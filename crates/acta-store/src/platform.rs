//! The code that differs between operating systems.
#![cfg_attr(not(all(feature = "file", feature = "postgres")), allow(dead_code, reason = "each provider uses a part"))]

use std::fs::Metadata;
use std::io::Result;
use std::path::Path;

/// This machine's name, shortened and without control characters.
pub fn host_name() -> String {
    #[cfg(unix)]
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    #[cfg(not(unix))]
    let name = std::env::var("COMPUTERNAME").unwrap_or_default();
    let printable: String = name.chars().filter(|character| !character.is_control()).take(100).collect();
    if printable.is_empty() { "unknown".into() } else { printable }
}

pub(crate) fn check_writable(path: &Path) -> Result<()> {
    #[cfg(unix)]
    return Ok(rustix::fs::access(path, rustix::fs::Access::WRITE_OK)?);
    #[cfg(not(unix))]
    return if path.is_dir() { Ok(()) } else { std::fs::OpenOptions::new().write(true).open(path).map(drop) };
}

/// The bytes that are free on a folder's file system, if that is known.
pub(crate) fn free_space(folder: &Path) -> Option<u64> {
    #[cfg(unix)]
    return rustix::fs::statvfs(folder)
        .ok()
        .filter(|disk| disk.f_blocks > 0)
        .map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize));
    #[cfg(not(unix))]
    {
        let _ = folder;
        None
    }
}

/// Whether the system would open a device instead of a file, as Windows 10 does for `con.json` in any folder.
pub(crate) fn is_device(path: &Path) -> bool {
    cfg!(windows)
        && std::path::absolute(path).is_ok_and(|full| full.as_os_str().as_encoded_bytes().starts_with(br"\\.\"))
}

/// Renames without replacing the target, if the file system supports that.
pub(crate) fn rename_new(from: &Path, to: &Path) -> Result<()> {
    #[cfg(target_os = "linux")]
    match rustix::fs::renameat_with(rustix::fs::CWD, from, rustix::fs::CWD, to, rustix::fs::RenameFlags::NOREPLACE) {
        Err(rustix::io::Errno::INVAL | rustix::io::Errno::NOSYS) => {}
        renamed => return Ok(renamed?),
    }
    link_new(from, to)
}

/// Renames with a hard link, which fails if `to` exists. A folder is renamed, which fails if `to` has contents.
fn link_new(from: &Path, to: &Path) -> Result<()> {
    match std::fs::hard_link(from, to) {
        Ok(()) => std::fs::remove_file(from),
        Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => Err(error),
        Err(_) => std::fs::rename(from, to),
    }
}

/// Makes a folder's entries durable. Windows cannot open a folder for that.
pub(crate) fn sync_folder(folder: &Path) -> Result<()> {
    if cfg!(unix) { std::fs::File::open(folder)?.sync_all() } else { Ok(()) }
}

/// A file's inode number and permission bits; zero on systems without them.
pub(crate) fn inode_and_mode(file: &Metadata) -> (u64, u32) {
    #[cfg(unix)]
    return (std::os::unix::fs::MetadataExt::ino(file), std::os::unix::fs::MetadataExt::mode(file));
    #[cfg(not(unix))]
    {
        let _ = file;
        (0, 0)
    }
}

/// The name of the network file system that a folder is on, if one is recognised.
pub(crate) fn network_file_system(folder: &Path) -> Option<&'static str> {
    #[cfg(target_os = "linux")]
    return network_name(rustix::fs::statfs(folder).ok()?.f_type);
    #[cfg(target_os = "macos")]
    return {
        let name = rustix::fs::statfs(folder).ok()?.f_fstypename.map(i8::cast_unsigned);
        ["nfs", "smbfs", "afpfs", "webdav"].into_iter().find(|known| name.starts_with(known.as_bytes()))
    };
    #[cfg(not(any(target_os = "linux", target_os = "macos")))]
    return folder.canonicalize().ok()?.to_str()?.starts_with(r"\\?\UNC\").then_some("SMB");
}

/// File systems without the locks and shared memory that a ledger on one machine relies on, by their magic numbers
/// (`statfs(2)`).
#[cfg(target_os = "linux")]
const NETWORK: [(i64, &str); 7] = [
    (0x6969, "NFS"),
    (0xff53_4d42, "CIFS"),
    (0xfe53_4d42, "SMB2"),
    (0x517b, "SMB"),
    (0x0102_1997, "9p"),
    (0x7375_7245, "Coda"),
    (0x6b41_4653, "AFS"),
];

#[cfg(target_os = "linux")]
fn network_name(magic: impl Into<i128> + Copy) -> Option<&'static str> {
    NETWORK.into_iter().find(|(number, _)| i128::from(*number) == magic.into() & 0xffff_ffff).map(|(_, name)| name)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn the_portable_rename_replaces_no_file() {
        let folder = tempfile::tempdir().unwrap();
        let [first, second, target] = ["first", "second", "target"].map(|name| folder.path().join(name));
        std::fs::write(&first, "first").unwrap();
        std::fs::write(&second, "second").unwrap();
        link_new(&first, &target).unwrap();
        assert_eq!(link_new(&second, &target).unwrap_err().kind(), std::io::ErrorKind::AlreadyExists);
        assert_eq!((first.exists(), std::fs::read_to_string(target).unwrap().as_str()), (false, "first"));
    }

    #[test]
    fn network_file_systems_are_known_by_their_numbers() {
        assert_eq!(network_name(0x6969), Some("NFS"));
        assert_eq!(network_name(0xff53_4d42_i64), Some("CIFS"));
        // The magic number as a 32-bit kernel reports it, sign-extended.
        assert_eq!(network_name(i64::from(0xff53_4d42_u32.cast_signed())), Some("CIFS"));
        assert_eq!(network_name(0xef53), None, "ext4");
    }
}
