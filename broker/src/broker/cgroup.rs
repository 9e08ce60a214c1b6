//! Reads the memory limit of the process's cgroup, version 1 or 2. A file that is missing or
//! malformed means no limit.

use std::fs;
use std::path::{Path, PathBuf};

/// Version 1 shows no limit as a number near `i64::MAX`.
const UNLIMITED_BYTES_MIN: u64 = 1 << 60;

/// The lowest limit of the cgroup and its ancestors. `root` is `/`, except in tests.
pub(super) fn memory_limit_bytes(root: &Path) -> Option<u64> {
    let mut limits: Vec<u64> = Vec::new();
    for (mount_point, cgroup) in locate_all(root) {
        for ancestor in cgroup.ancestors() {
            let read = |name: &str| read(&root.join(&mount_point).join(ancestor).join(name));
            // Above `memory.high`, the kernel throttles the process until it is useless.
            let files = ["memory.max", "memory.high", "memory.limit_in_bytes"].map(read);
            // Version 1 also reports the limit of ancestors that a container cannot see.
            let stat = read("memory.stat");
            let inherited = stat.lines().filter_map(|line| line.strip_prefix("hierarchical_memory_limit "));
            let values = files.iter().map(|text| text.trim()).chain(inherited);
            limits.extend(values.filter_map(|value| value.parse::<u64>().ok()));
        }
    }
    limits.into_iter().filter(|bytes| (1..UNLIMITED_BYTES_MIN).contains(bytes)).min()
}

/// Where the cgroup's `memory.stat` can be.
pub(super) fn memory_stat_paths(root: &Path) -> Vec<PathBuf> {
    locate_all(root)
        .into_iter()
        .map(|(mount_point, cgroup)| root.join(mount_point).join(cgroup).join("memory.stat"))
        .collect()
}

fn read(path: &Path) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

fn locate_all(root: &Path) -> Vec<(PathBuf, PathBuf)> {
    let (cgroups, mounts) = (read(&root.join("proc/self/cgroup")), read(&root.join("proc/self/mountinfo")));
    mounts.lines().filter_map(|mount| locate(mount, &cgroups)).collect()
}

/// For a line of `mountinfo` that can have the memory controller, returns the mount point and the
/// process's cgroup below it, both as relative paths.
fn locate(mount: &str, cgroups: &str) -> Option<(PathBuf, PathBuf)> {
    let has_memory = |list: &str| list.split(',').any(|name| name == "memory");
    let (paths, file_system) = mount.split_once(" - ")?;
    let is_version_2 = match file_system.split(' ').collect::<Vec<_>>()[..] {
        ["cgroup2", ..] => true,
        ["cgroup", _, options, ..] if has_memory(options) => false,
        _ => return None,
    };
    let mut paths = paths.split(' ').skip(3).map(|path| path.replace("\\040", " ").replace("\\134", "\\"));
    let (mounted_cgroup, mount_point) = (paths.next()?, paths.next()?);
    let cgroup = cgroups.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        (if is_version_2 { controllers.is_empty() } else { has_memory(controllers) }).then_some(path)
    })?;
    // Without a cgroup namespace, a container has only its own part of the hierarchy mounted.
    let below_mount = Path::new(cgroup).strip_prefix(mounted_cgroup).ok().filter(|path| !path.starts_with(".."))?;
    Some((mount_point.trim_start_matches('/').into(), below_mount.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const V2: &str = "30 24 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";
    const V1: &str = "40 36 0:36 /docker/c1 /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory\n\
                      46 36 0:42 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n";

    fn limit(mounts: &str, cgroups: &str, files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        let files = files.iter().map(|(path, text)| (format!("sys/fs/cgroup/{path}"), *text));
        for (path, text) in files.chain([("proc/self/mountinfo".into(), mounts), ("proc/self/cgroup".into(), cgroups)])
        {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        memory_limit_bytes(root.path())
    }

    #[test]
    fn version_2_takes_the_lowest_limit_of_all_ancestors() {
        assert_eq!(limit(V2, "0::/\n", &[("memory.max", "512\n"), ("memory.high", "max\n")]), Some(512));
        assert_eq!(limit(V2, "0::/\n", &[("memory.max", "512\n"), ("memory.high", "400\n")]), Some(400));
        let nested = [("a/b/c/memory.max", "max\n"), ("a/b/memory.max", "900\n"), ("a/memory.max", "700\n")];
        assert_eq!(limit(V2, "0::/a/b/c\n", &nested), Some(700));
        assert_eq!(limit(V2, "0::/other\n", &nested), None);
        assert_eq!(limit(V2, "0::/../other\n", &[("memory.max", "512\n")]), None, "outside the namespace");
        assert_eq!(limit("nonsense - \n", "nonsense", &[("memory.max", "512\n")]), None);
    }

    #[test]
    fn version_1_sees_the_limits_outside_its_container() {
        let cgroups = "5:cpu,cpuacct:/elsewhere\n4:memory:/docker/c1\n0::/\n";
        let unlimited = ("memory/memory.limit_in_bytes", "9223372036854771712\n");
        assert_eq!(limit(V1, cgroups, &[("memory/memory.limit_in_bytes", "512\n")]), Some(512));
        assert_eq!(limit(V1, cgroups, &[unlimited]), None);
        let inherited = ("memory/memory.stat", "cache 1\nhierarchical_memory_limit 300\n");
        assert_eq!(limit(V1, cgroups, &[unlimited, inherited]), Some(300));
    }
}
