//! Tests that a `SCAN` either finds every key or returns an error.

use dynomite_rig::{Connection, eventually, stores, strings};

use crate::clients::grid::Grid;

/// Fills the ring with keys. Retries while the ring's stores are down.
fn fill(client: &mut Connection, tags: &[String]) {
    for tag in tags {
        let pairs: Vec<String> = (0..600).map(|it| format!("{tag}:{it} v")).collect();
        let pairs = pairs.join(" ");
        eventually("the store takes writes", || {
            client.ask_text(&format!("MSET {pairs}")) == "+OK"
        });
        client.ask_text(&format!("HSET {tag} {pairs}"));
    }
}

#[test]
fn a_scan_does_not_go_on_in_a_store_that_has_restarted() {
    for program in stores::each() {
        let mut grid = Grid::start(&program, (1, 2));
        let tags = grid.tags();
        let mut clients = [grid.client(0), grid.client(1)];
        fill(&mut clients[0], &tags);
        let next_pages = ["SCAN".to_owned(), format!("HSCAN {}", tags[0])].map(|scan| {
            let cursor = strings(&clients[1].ask_text(&format!("{scan} 0"))).remove(0);
            format!("{scan} {cursor}")
        });
        for client in &mut clients {
            for request in &next_pages {
                assert!(client.ask_text(request).starts_with('*'), "{request}");
            }
        }
        grid.store_mut(0).restart();
        fill(&mut clients[1], &tags);
        for client in &mut clients {
            for request in &next_pages {
                client.expect_error(request, "begin again with cursor 0");
            }
        }
    }
}
