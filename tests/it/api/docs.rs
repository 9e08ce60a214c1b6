//! The shell examples of docs/reference/http.md, in order, on one broker.

use std::process::Command;

use crate::harness::skip_unless_leat;
use crate::http::start_with_http;

const PAGE: &str = include_str!("../../../docs/reference/http.md");

/// Makes a status of 400 or more fail the example, and keeps curl from any configured proxy.
const PRELUDE: &str = r#"curl() { command curl -q --noproxy '*' --fail-with-body --max-time 60 "$@"; }"#;

#[test]
#[ignore = "needs bash and curl"]
fn the_examples_of_the_http_page_succeed() {
    if skip_unless_leat("the_examples_of_the_http_page_succeed") {
        return;
    }
    let (_broker, http, directory) = start_with_http(&[]);
    let blocks: Vec<_> = PAGE.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next()).collect();
    assert!(blocks.len() >= 4, "{blocks:?}");
    for block in blocks {
        let script = format!("{PRELUDE}\n{}", block.replace("localhost:9644", &http.to_string()));
        let mut bash = Command::new("bash");
        let output =
            bash.args(["-eo", "pipefail", "-c", &script]).current_dir(directory.path()).output().expect("bash");
        let (stdout, stderr) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        // A record, or a stream, fails within a response of status 200.
        let has_error = stdout.replace(r#""error_code":null"#, "").contains(r#""error_code":"#);
        assert!(output.status.success() && !has_error, "{block}\n{stdout}\n{stderr}");
    }
}
