//! Tests arguments that contain line ends. A store echoes some arguments in its errors, including
//! their line ends. The text after such a line end must not become the reply to another request.

use dynomite_rig::{Connection, stores};

use crate::clients::grid::{BOTH_KINDS, Grid};

/// Arguments that contain a line end. The text after the line end looks like a complete RESP reply,
/// like the start of a reply, or not like RESP at all.
const TEXTS: &[&str] = &[
    "a\r\n+WRONG",
    "a\r\n$900\r\n",
    "a\r\n*9\r\n-BUSY",
    "a\r\nb",
    "a\rb",
];

const LIBRARY: &str = "#!lua~name=lib\n\
    redis.register_function('fail',function(keys,args)~error(args[1])~end)";

/// Sends a request between two reads, and returns its answer.
fn between_reads(client: &mut Connection, key: &str, request: &str) -> String {
    client.send_text(&format!("GET {key}; {request}; GET {key}"));
    assert_eq!(client.answer(), "\"right\"", "before {request:?}");
    let answers: Vec<String> = request.split("; ").map(|_| client.answer()).collect();
    assert_eq!(client.answer(), "\"right\"", "after {request:?}");
    answers.last().unwrap().clone()
}

fn check_requests(client: &mut Connection, key: &str, text: &str) {
    let script = format!("EVAL error(ARGV[1]) 1 {key} {text}");
    client.expect(&format!("SET {key}:text {text}"), "+OK");
    for request in [
        &script,
        &format!("eval_ro error(ARGV[1]) 1 {key} {text}"),
        &format!("EVAL error(redis.call('GET',KEYS[1])) 1 {key}:text"),
        &format!("FCALL fail 1 {key} {text}"),
        &format!("FUNCTION LIST {text}"),
        "SCRIPT LOAD #!lua~\"a\\r\\n+WRONG\"\nreturn",
    ] {
        let answer = between_reads(client, key, request);
        assert!(answer.starts_with('-'), "{request:?}: {answer:?}");
        assert!(!answer.contains('\r'), "{request:?}: {answer:?}");
    }
    for start in ["MULTI".to_owned(), format!("WATCH {key}; MULTI")] {
        let request = format!("{start}; {script}; GET {key}; EXEC");
        let answer = between_reads(client, key, &request);
        // Accept either the store's own error or the engine's replacement for it, because some
        // stores remove the line ends themselves.
        let is_whole = answer.starts_with("*[-") && answer.ends_with(" \"right\"]");
        let is_replaced = answer.starts_with("-ERR Dynomite: The request was executed");
        assert!(is_whole || is_replaced, "{request:?}: {answer:?}");

        let request = format!("{start}; EVAL return~ARGV[1] 1 {key} {text}; EXEC");
        let answer = between_reads(client, key, &request);
        assert_eq!(answer, format!("*[\"{text}\"]"));
    }
}

#[test]
fn an_error_with_line_ends_shifts_no_answer() {
    for program in stores::each() {
        for shape in BOTH_KINDS {
            let grid = Grid::start(&program, shape);
            // Ignore the answer, because a store without functions refuses the library. It then
            // refuses each `FCALL` too.
            grid.client(0).ask_text(&format!("FUNCTION LOAD {LIBRARY}"));
            for key in grid.tags() {
                grid.client(0).expect(&format!("SET {key} right"), "+OK");
                for mut client in grid.all().map(|node| grid.client(node)) {
                    for text in TEXTS {
                        check_requests(&mut client, &key, text);
                    }
                }
            }
            grid.wait_until_equal();
        }
    }
}
