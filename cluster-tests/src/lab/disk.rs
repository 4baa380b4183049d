//! A disk for one node, which is an ext4 file system in a file. Tests can make it lose power, fail,
//! stall and be full.

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::{run, try_run};
use crate::wait;

/// Calls `EXT4_IOC_SHUTDOWN`, which shuts the file system down. `perl` is available on every Debian
/// system and needs no compiler.
const SHUT_DOWN: &str = "open(my $d, '<', $ARGV[0]) or die $!; my $how = pack('I', $ARGV[1]); \
                         ioctl($d, 0x8004587D, $how) or die $!;";
/// `EXT4_GOING_FLAGS_NOLOGFLUSH`: shuts down immediately, without writing dirty pages or the
/// journal, like a power loss.
const AT_ONCE: &str = "2";
/// `EXT4_GOING_FLAGS_DEFAULT`: shuts down after a commit of the journal.
const AFTER_A_COMMIT: &str = "0";
/// File that fills the disk.
const BALLOON: &str = "balloon";
/// Free bytes that always remain, because ext4 needs them for the metadata of the file that fills
/// the disk.
const SLACK_BYTES: u64 = 1024 * 1024;
/// Time limit for unmounting a file system after the process that used it was killed.
const UNMOUNT_MAX: Duration = Duration::from_secs(20);

/// A mounted file system for one node.
#[derive(Debug)]
pub struct Disk {
    image: PathBuf,
    mount: PathBuf,
}

impl Disk {
    /// Creates a file system of `mib` MiB in a file beside `mount`, and mounts it there.
    pub fn new(mount: &Path, mib: u32) -> Disk {
        let image = mount.with_extension("img");
        std::fs::create_dir_all(mount).expect("the temporary directory is writable");
        let path = image.to_str().expect("temporary paths are UTF-8");
        run("truncate", &["-s", &format!("{mib}M"), path]);
        // Reserve no blocks for root, because the nodes run as root.
        run("mkfs.ext4", &["-q", "-F", "-m", "0", path]);
        let disk = Disk {
            image,
            mount: mount.to_owned(),
        };
        disk.mount();
        disk
    }

    /// Returns the mount point.
    pub fn path(&self) -> &Path {
        &self.mount
    }

    /// Syncs everything that was written.
    pub fn sync(&self) {
        run("sync", &["--file-system", self.mount_text()]);
    }

    /// Simulates a power loss: unsynced data is lost and every later access fails. Kill the process
    /// that uses the disk, then call [`Disk::power_on`].
    pub fn cut_power(&self) {
        run("perl", &["-e", SHUT_DOWN, self.mount_text(), AT_ONCE]);
    }

    /// Makes every later access fail with EIO. To repair the disk, stop the process that uses it
    /// and call [`Disk::power_on`].
    ///
    /// Unlike [`Disk::cut_power`], this never reports success for a failed sync. ext4 sometimes
    /// does that if a sync is running when its journal is aborted.
    pub fn break_down(&self) {
        run(
            "perl",
            &["-e", SHUT_DOWN, self.mount_text(), AFTER_A_COMMIT],
        );
    }

    /// Makes the disk read-only, as ext4 does after a device error, so that every later write fails
    /// with EROFS. Repair it as after [`Disk::break_down`]. No sync may be running, because ext4
    /// could report success for it. [`crate::node::Node::turn_disk_read_only`] takes care of this.
    pub fn turn_read_only(&self) {
        // A normal remount is refused while a file is open for writing.
        run("mount", &["-o", "remount,abort", self.mount_text()]);
    }

    /// Stalls the disk. All writes wait until the returned guard is dropped. A process that waits
    /// for its disk cannot be killed.
    pub fn freeze(&self) -> Frozen<'_> {
        run("fsfreeze", &["-f", self.mount_text()]);
        Frozen(self)
    }

    /// Fills the disk so that `leave` bytes are free, until [`Disk::make_room`] is called.
    pub fn fill(&self, leave: u64) {
        let balloon = self.balloon();
        let path = balloon.to_str().expect("temporary paths are UTF-8");
        let take = self.free_bytes().saturating_sub(leave.max(SLACK_BYTES));
        let taken = try_run("fallocate", &["-l", &take.max(1).to_string(), path]);
        // The node may have written since the measurement. The file then gets all that is left.
        assert!(
            taken.status.success() || self.free_bytes() < take / 2,
            "fallocate: {}",
            String::from_utf8_lossy(&taken.stderr)
        );
        if leave < SLACK_BYTES {
            let file = File::options().append(true).open(&balloon);
            let mut file = file.expect("the file was just created");
            while file.write_all(&[1; 4096]).is_ok() {}
        }
    }

    /// Frees the space that [`Disk::fill`] and [`Disk::fill_up`] used.
    pub fn make_room(&self) {
        std::fs::remove_file(self.balloon()).expect("the disk can be filled");
    }

    /// Fills the disk completely, until [`Disk::make_room`] is called.
    pub fn fill_up(&self) {
        self.fill(0);
    }

    /// Returns the number of free bytes.
    pub fn free_bytes(&self) -> u64 {
        let stat =
            rustix::fs::statvfs(&self.mount).expect("the free space of a mounted disk is known");
        stat.f_bavail * stat.f_frsize
    }

    /// Returns the block device as `major:minor`.
    pub fn device(&self) -> String {
        let device = std::fs::metadata(&self.mount).expect("a mounted disk has a device");
        let device = device.dev();
        format!(
            "{}:{}",
            rustix::fs::major(device),
            rustix::fs::minor(device)
        )
    }

    fn balloon(&self) -> PathBuf {
        self.mount.join(BALLOON)
    }

    /// Mounts the file system again after a power loss or a failure.
    pub async fn power_on(&self) {
        wait::until("the disk is not in use", UNMOUNT_MAX, async || {
            let unmounted = try_run("umount", &[self.mount_text()]);
            unmounted.status.success().then_some(())
        })
        .await;
        self.mount();
    }

    fn mount(&self) {
        let image = self.image.to_str().expect("temporary paths are UTF-8");
        run("mount", &["-o", "loop,noatime", image, self.mount_text()]);
    }

    fn mount_text(&self) -> &str {
        self.mount.to_str().expect("temporary paths are UTF-8")
    }
}

/// A stalled disk. Dropping this ends the stall.
#[derive(Debug)]
pub struct Frozen<'a>(&'a Disk);

impl Drop for Frozen<'_> {
    fn drop(&mut self) {
        let thawed = try_run("fsfreeze", &["-u", self.0.mount_text()]);
        if !thawed.status.success() {
            eprintln!("cannot end the stall of {}", self.0.mount.display());
        }
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // Unmount lazily, because a failed test may have left a process that uses the disk.
        let unmounted = try_run("umount", &["-l", self.mount_text()]);
        if !unmounted.status.success() {
            let why = String::from_utf8_lossy(&unmounted.stderr).into_owned();
            eprintln!("cannot unmount {}: {why}", self.mount.display());
        }
    }
}
