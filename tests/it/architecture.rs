//! Enforces the two tables of ARCHITECTURE.md: each crate, and each module of the node, depends
//! only on the rows below its own.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use toml::Table;

fn workspace_root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Maps each name in the first column of the table under `heading` to its row number.
fn table_row_numbers(heading: &str) -> BTreeMap<String, usize> {
    let page = fs::read_to_string(workspace_root().join("ARCHITECTURE.md")).unwrap();
    let (_, section) = page.split_once(&format!("\n{heading}\n")).unwrap_or_else(|| panic!("no heading {heading:?}"));
    let section = section.split("\n#").next().unwrap();
    let cells = section.lines().filter_map(|line| line.strip_prefix("| `")?.split(" |").next());
    let mut rows = BTreeMap::new();
    for (row, cell) in cells.enumerate() {
        rows.extend(cell.split('`').step_by(2).filter(|name| !name.is_empty()).map(|name| (name.to_owned(), row)));
    }
    rows
}

/// The Rust files below a directory, without build output.
pub(crate) fn sources(dir: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() && !path.ends_with("target") {
            files.extend(sources(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    files
}

fn manifest(dir: &str) -> Table {
    fs::read_to_string(workspace_root().join(dir).join("Cargo.toml")).unwrap().parse().unwrap()
}

/// The directories of the workspace members, such as `broker/core/storage/`.
fn members() -> Vec<String> {
    let mut members = Vec::new();
    for pattern in manifest("")["workspace"]["members"].as_array().unwrap() {
        let pattern = pattern.as_str().unwrap();
        let Some(parent) = pattern.strip_suffix('*') else {
            members.push(format!("{pattern}/"));
            continue;
        };
        let entries = fs::read_dir(workspace_root().join(parent)).unwrap().map(Result::unwrap);
        let crates = entries.filter(|entry| entry.path().join("Cargo.toml").exists());
        members.extend(crates.map(|entry| format!("{parent}{}/", entry.file_name().display())));
    }
    members
}

/// Test crates may depend on any crate, and only other test crates may depend on them.
#[test]
fn crates_depend_only_on_those_below_them() {
    let rows = table_row_numbers("## Code map");
    let stale: Vec<_> = rows.keys().filter(|path| !workspace_root().join(path).exists()).collect();
    assert!(stale.is_empty(), "the code map in ARCHITECTURE.md lists paths that do not exist: {stale:?}");
    let members = members();
    let missing: Vec<_> = members.iter().filter(|dir| !rows.contains_key(*dir)).collect();
    assert!(missing.is_empty(), "the code map in ARCHITECTURE.md omits workspace members: {missing:?}");

    let name = |dir: &str| manifest(dir)["package"]["name"].as_str().unwrap().to_owned();
    let dirs: BTreeMap<String, &String> = members.iter().map(|dir| (name(dir), dir)).collect();
    let (mut violations, mut edges) = (Vec::new(), 0);
    for dir in members.iter().filter(|dir| !dir.starts_with("tests/")) {
        let manifest = manifest(dir);
        let Some(dependencies) = manifest.get("dependencies") else { continue };
        for dependency in dependencies.as_table().unwrap().keys().filter_map(|name| dirs.get(name)) {
            edges += 1;
            if dependency.starts_with("tests/") || rows[*dependency] <= rows[dir] {
                violations.push(format!("{dir} depends on {dependency}"));
            }
        }
    }
    assert!(edges > 50, "found only {edges} dependencies between crates");
    assert!(violations.is_empty(), "not below the dependent crate in ARCHITECTURE.md:\n{}", violations.join("\n"));
}

/// The top-level modules that a line refers to through `crate::`, including `crate::{a, b::C}`.
fn imports(line: &str) -> Vec<&str> {
    let code = line.split("//").next().unwrap();
    let paths = code.split("crate::").skip(1).flat_map(|path| match path.strip_prefix('{') {
        Some(group) => group.split(',').collect(),
        None => vec![path],
    });
    paths
        .filter_map(|path| path.trim_start().split(|char: char| !char.is_alphanumeric() && char != '_').next())
        .collect()
}

#[test]
fn modules_of_the_node_import_only_those_below_them() {
    let rows = table_row_numbers("### Modules of the node");
    let src = workspace_root().join("broker/node/src");
    let exists = |module: &str| src.join(module).is_dir() || src.join(module).with_extension("rs").exists();
    let stale: Vec<_> = rows.keys().filter(|module| !exists(module)).collect();
    assert!(stale.is_empty(), "ARCHITECTURE.md lists modules that do not exist: {stale:?}");

    let (mut violations, mut edges) = (Vec::new(), 0);
    for path in sources(&src) {
        let file = path.strip_prefix(&src).unwrap().to_string_lossy().into_owned();
        let module = file.split(['/', '.']).next().unwrap();
        if module == "lib" {
            continue;
        }
        let row = rows.get(module).unwrap_or_else(|| panic!("ARCHITECTURE.md omits the module {module}"));
        let text = fs::read_to_string(&path).unwrap();
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        for (number, line) in (1..).zip(code.lines()) {
            for imported in imports(line).into_iter().filter(|name| *name != module).filter_map(|name| rows.get(name)) {
                edges += 1;
                if imported <= row {
                    violations.push(format!("broker/node/src/{file}:{number}: {}", line.trim()));
                }
            }
        }
    }
    assert!(edges > 50, "found only {edges} imports between modules");
    assert!(violations.is_empty(), "not below the importing module in ARCHITECTURE.md:\n{}", violations.join("\n"));
}

/// The files under `broker/` that may name a version of SQL. All others read a field of `Corrections`
/// or `RuleTable`, which names the behaviour.
const SQL_VERSION_FILES: [&str; 15] = [
    // From settings to behaviours.
    "sql/planner/src/compile/corrections.rs",
    "sql/planner/src/compile/edition.rs",
    "sql/planner/src/compile/rule_table.rs",
    "sql/planner/src/compile/session.rs",
    // The choice of a version, the fallback to version 2, and UPGRADE.
    "sql/planner/src/compile/legacy/version_2/differences.rs",
    "sql/planner/src/compile/legacy/version_2/mod.rs",
    "sql/statements/src/edition.rs",
    "sql/statements/src/rules/mod.rs",
    "sql/statements/src/upgrade/mod.rs",
    // The overloads that stored plans name.
    "sql/values/src/expr/function/library.rs",
    "sql/values/src/expr/function/mod.rs",
    "sql/values/src/expr/function/v3.rs",
    "sql/values/src/expr/time/format.rs",
    // Shown to users.
    "protocols/api/src/pipelines/describe.rs",
    "sql/statements/src/show.rs",
];

#[test]
fn only_the_listed_files_name_versions_of_sql() {
    let names = "Edition rules_version default_rules inherited_rules is_v1 KSQL_V1 RULES_SETTING LATEST_RULES_VERSION \
                 REVISION_SETTING LATEST_REVISION ENGINE_SETTING GRAPH_ENGINE LINEAR_ENGINE CONVERTED_ENGINE";
    let (names, root) = (BTreeSet::from_iter(names.split(' ')), workspace_root().join("broker"));
    let names_version = |path: &PathBuf| {
        let text = fs::read_to_string(path).unwrap();
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        code.split(|char: char| !char.is_alphanumeric() && char != '_').any(|word| names.contains(word))
    };
    let found: BTreeSet<String> = (sources(&root).into_iter().filter(names_version))
        .map(|path| path.strip_prefix(&root).unwrap().display().to_string())
        .filter(|file| !file.contains("tests"))
        .collect();
    assert_eq!(found, BTreeSet::from(SQL_VERSION_FILES.map(str::to_owned)));
}

/// The admin service authorizes and audits, so no protocol handler may bypass it to change the
/// metadata.
#[test]
fn kafka_and_http_commit_metadata_only_through_the_admin_service() {
    let files =
        ["kafka", "http"].map(|name| sources(&workspace_root().join("broker/protocols").join(name).join("src")));
    let commit_source = fs::read_to_string(workspace_root().join("broker/node/src/cluster/commit.rs")).unwrap();
    for method in ["commit_planned", "commit_records"] {
        assert!(commit_source.contains(&format!("pub async fn {method}")), "Server::{method} was renamed");
        let callers = files.iter().flatten().filter(|path| fs::read_to_string(path).unwrap().contains(method));
        assert_eq!(callers.collect::<Vec<_>>(), Vec::<&PathBuf>::new(), "these call Server::{method}");
    }
}

/// Other code uses the methods of `PhysicalPlan`, which hold for both engines.
#[test]
fn only_the_boundary_of_the_linear_engine_looks_into_its_plans() {
    let boundary = [
        "sql/plan/src/physical.rs",
        "sql/planner/src/compile/legacy",
        // These pass a plan to the engine, and to its description in the API.
        "sql/pipeline/src/operator/role.rs",
        "protocols/api/src/pipelines/describe.rs",
    ];
    let root = workspace_root().join("broker");
    let mut files = sources(&root);
    files.retain(|path| !path.ends_with("tests.rs") && !boundary.iter().any(|it| path.starts_with(root.join(it))));
    files.retain(|path| {
        let code = fs::read_to_string(path).unwrap().replace("Linear(_)", "");
        code.contains("PhysicalPlan::Linear(") || code.contains(".linear()")
    });
    assert_eq!(files, Vec::<PathBuf>::new());
}
