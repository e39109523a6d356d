//! Finds how much memory the process may use: the least of the machine's memory and the limits of its cgroups.

use std::path::{Path, PathBuf};

/// The memory limit of the process's container, or else of its machine, in bytes. `None` on a system without `/proc`.
#[must_use]
pub fn memory_limit() -> Option<u64> {
    // Any mount's path may be invalid UTF-8.
    detect_in(&|path| Some(String::from_utf8_lossy(&std::fs::read(path).ok()?).into_owned()))
}

fn detect_in(read: &dyn Fn(&Path) -> Option<String>) -> Option<u64> {
    let text = |path: &str| read(Path::new(path)).unwrap_or_default();
    let cgroups = text("/proc/self/cgroup");
    let mounts = text("/proc/self/mountinfo");
    let files = mounts
        .lines()
        .filter_map(|mount| limit_files(mount, &cgroups))
        .flatten();
    let limits = files.filter_map(|file| limit_in(&read(&file)?));
    limits.chain(machine_bytes(&text("/proc/meminfo"))).min()
}

/// The limit in a file of a cgroup. Without one, version 2 has the word `max`, and version 1 a huge number.
fn limit_in(text: &str) -> Option<u64> {
    // In version 1, `memory.stat` also covers the ancestors that a container cannot see.
    let inherited = text
        .lines()
        .find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
    inherited.unwrap_or(text).trim().parse().ok()
}

fn machine_bytes(meminfo: &str) -> Option<u64> {
    let total = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    total.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1024)
}

/// The files with the limits of the process's cgroup and its ancestors, if this line of `mountinfo` mounts them.
fn limit_files(mount: &str, cgroups: &str) -> Option<Vec<PathBuf>> {
    let (mount_fields, file_system) = mount.split_once(" - ")?;
    let list_contains = |list: &str, wanted: &str| list.split(',').any(|item| item == wanted);
    let (controller, names): (_, &[_]) = match file_system.split(' ').collect::<Vec<_>>()[..] {
        ["cgroup2", ..] => ("", &["memory.max", "memory.high"]),
        ["cgroup", _, options] if list_contains(options, "memory") => {
            ("memory", &["memory.limit_in_bytes", "memory.stat"])
        }
        _ => return None,
    };
    let (_, cgroup) = cgroups
        .lines()
        .filter_map(|line| line.split_once(':')?.1.split_once(':'))
        .find(|(controllers, _)| list_contains(controllers, controller))?;
    let mut paths = mount_fields.split(' ').skip(3).map(unescape);
    let root = paths.next()?;
    let mount_point = paths.next()?;
    // A container may have only its own part of the hierarchy mounted.
    let dirs = Path::new(cgroup)
        .strip_prefix(root)
        .ok()?
        .ancestors()
        .map(|dir| mount_point.join(dir));
    Some(
        dirs.flat_map(|dir| names.iter().map(move |name| dir.join(name)))
            .collect(),
    )
}

/// `mountinfo` has octal escapes for spaces and for the backslashes in systemd's names.
fn unescape(path: &str) -> PathBuf {
    path.replace(r"\040", " ").replace(r"\134", r"\").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MACHINE_BYTES: u64 = 8 * 1024;
    const V2: &str = "30 24 0:26 / /cg rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";

    fn limit(cgroups: &str, mounts: &str, files: &[(&str, &str)]) -> u64 {
        let proc = [
            ("/proc/self/cgroup", cgroups),
            ("/proc/self/mountinfo", mounts),
            ("/proc/meminfo", "MemTotal:       8 kB\nMemFree:       1 kB"),
        ];
        let read = |path: &Path| {
            let (_, text) = proc.iter().chain(files).find(|(name, _)| Path::new(name) == path)?;
            Some(format!("{text}\n"))
        };
        detect_in(&read).unwrap()
    }

    #[test]
    fn cgroup_v2_uses_lowest_limit_of_ancestors() {
        assert_eq!(limit("0::/", V2, &[("/cg/memory.max", "512")]), 512);
        let files = [
            ("/cg/pod/memory.max", "700"),
            ("/cg/pod/a:b/memory.max", "max"),
            ("/cg/pod/other/memory.high", "100"),
        ];
        assert_eq!(limit("0::/pod/a:b", V2, &files), 700);
        assert_eq!(limit("0::/pod/other", V2, &files), 100);
    }

    #[test]
    fn cgroup_v1_is_found_below_mount_root() {
        let cgroups = "5:cpu:/elsewhere\n4:hugetlb,memory:/docker/a\\x2db/inner\n0::/";
        let mounts = format!(r"{V2}31 24 0:27 /docker/a\134x2db /m\040n ro - cgroup cgroup rw,hugetlb,memory");
        for (outer, inner) in [("512", "9223372036854771712"), ("900", "512")] {
            let files = [
                ("/m n/memory.limit_in_bytes", outer),
                ("/m n/inner/memory.limit_in_bytes", inner),
            ];
            assert_eq!(limit(cgroups, &mounts, &files), 512);
        }
    }

    #[test]
    fn cgroup_v1_inherits_limit_from_outside_mount() {
        let mounts = "31 24 0:27 /task/container /m ro - cgroup cgroup rw,memory";
        let files = [
            ("/m/memory.limit_in_bytes", "9223372036854771712"),
            (
                "/m/memory.stat",
                "cache 1\nhierarchical_memory_limit 512\nhierarchical_memsw_limit 1024\ntotal_rss 2",
            ),
        ];
        assert_eq!(limit("4:memory:/task/container", mounts, &files), 512);
    }

    #[test]
    fn limit_falls_back_to_machine_memory() {
        for value in ["max", "", "-1", "100000"] {
            assert_eq!(limit("0::/", V2, &[("/cg/memory.max", value)]), MACHINE_BYTES);
        }
        assert_eq!(limit("nonsense", " - cgroup2", &[]), MACHINE_BYTES);
        assert_eq!(detect_in(&|_| None), None);
    }
}
