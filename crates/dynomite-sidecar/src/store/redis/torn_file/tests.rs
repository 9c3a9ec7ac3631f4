use std::io::Write as _;
use std::path::PathBuf;

use dynomite_protocol::resp::Request;
use dynomite_rig::{Dir, Store, eventually, stores};

use super::*;
use crate::fixture::{desired, site};
use crate::store::redis::append_files::note_failed_write;

const TRANSACTION: &[u8] =
    b"*1\r\n$5\r\nMULTI\r\n*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n*1\r\n$4\r\nEXEC\r\n";
const LENGTH: u64 = TRANSACTION.len() as u64;

fn scan(parts: &[&[u8]]) -> Scan {
    let (file, bytes) = (tempfile::tempfile().unwrap(), parts.concat());
    file.write_all_at(&bytes, 0).unwrap();
    Scan::of(&file, bytes.len() as u64).unwrap()
}

#[test]
fn a_torn_end_is_found_at_each_byte_and_before_zeros() {
    let lookalike = Request::from_args(&[b"SET".as_slice(), TRANSACTION, &TRANSACTION[..45]]);
    let parts: [&[u8]; 4] = [TRANSACTION, b"#TS:1\r\n", lookalike.raw(), TRANSACTION];
    for (index, part) in parts.iter().enumerate() {
        let before = parts[..index].concat();
        for (kept, zeros) in (0..part.len()).flat_map(|it| [(it, 0), (it, BUFFER_BYTES + 1)]) {
            let expected = Scan {
                whole: before.len() as u64,
                ..Scan::default()
            };
            let found = scan(&[&before, &part[..kept], &vec![0; zeros]]);
            assert_eq!(found, expected, "{index} {kept} {zeros}");
        }
    }
}

#[test]
fn only_zeros_between_two_whole_commands_are_a_hole() {
    for zeros in [1, 4096, 2 * BUFFER_BYTES + 1] {
        let (hole, bytes) = (vec![0; zeros], zeros as u64);
        let value = Request::from_args(&[b"SET".as_slice(), b"k", &[&hole, TRANSACTION].concat()]);
        let found = scan(&[
            &hole,
            TRANSACTION,
            &hole,
            value.raw(),
            &hole,
            &TRANSACTION[..45],
        ]);
        assert_eq!(found.holes, [0..bytes, bytes + LENGTH..2 * bytes + LENGTH]);
        assert_eq!(found.whole, 2 * bytes + LENGTH + value.raw().len() as u64);
        assert!(!found.is_damaged);
    }
}

#[test]
fn other_damage_is_neither_a_hole_nor_a_torn_end() {
    let set = Request::from_args(&["SET", "key", "value"]);
    for cut in 1..set.raw().len() {
        let (head, tail) = set.raw().split_at(cut);
        for parts in [[head, &[0; 40]], [&[0; 40], tail]] {
            let found = scan(&[TRANSACTION, &parts.concat(), TRANSACTION]);
            assert!(
                found.is_damaged && found.holes.is_empty(),
                "{cut}: {found:?}"
            );
            assert_eq!(found.whole, LENGTH);
        }
    }
    assert!(scan(&[b"spoilt"]).is_damaged && scan(&[b"REDIS0009"]).is_damaged);
}

/// A test store that has set the key `n` to 0, and has then rewritten its append-only file.
struct Bare {
    store: Store,
    site: Site,
    _dir: Dir,
}

impl Bare {
    fn start(program: &Path) -> Self {
        println!("{}", program.display());
        let (dir, mut site) = (Dir::fresh(), site());
        (site.data_dir, site.run_dir) = (dir.to_path_buf(), dir.to_path_buf());
        crate::run::disk::prepare(&site).unwrap();
        let files = site.store_dir();
        let settings = format!(
            "dir {}\nappendonly yes\nappendfsync always\n",
            files.display()
        );
        let store = Store::start_with(program, &dir, "bare", 0, &settings);
        std::os::unix::fs::symlink(&store.socket, site.store_private_socket()).unwrap();
        store.client().ask_text("SET n 0");
        let bare = Self {
            store,
            site,
            _dir: dir,
        };
        bare.rewrite();
        bare
    }

    fn rewrite(&self) {
        let mut client = self.store.client();
        client.ask_text("BGREWRITEAOF");
        eventually("the file is rewritten", || {
            client.info("aof_rewrite_in_progress") == "0"
        });
    }

    fn last_file(&self) -> PathBuf {
        AppendFiles::of(&self.site).list().unwrap().pop().unwrap()
    }

    fn append(&self, parts: &[&[u8]]) {
        let mut file = File::options().append(true).open(self.last_file()).unwrap();
        file.write_all(&parts.concat()).unwrap();
    }

    fn mend(&self) -> Option<Unmended> {
        mend(&self.site, &desired()).unwrap()
    }

    fn flaw(&self) -> Option<FileFlaw> {
        AppendFiles::of(&self.site).flaw().unwrap()
    }

    fn count_after_restart(&mut self) -> String {
        self.store.restart();
        self.store.client().ask(&["GET", "n"]).text()
    }
}

#[test]
fn a_torn_transaction_is_not_executed_at_a_later_start() {
    for mut bare in stores::releases().iter().map(|it| Bare::start(it)) {
        bare.append(&[&TRANSACTION[..45]]);
        let before = fs::read(bare.last_file()).unwrap();
        bare.mend();
        assert_eq!(
            fs::read(bare.last_file()).unwrap(),
            before,
            "the store runs"
        );

        bare.store.kill();
        assert_eq!((bare.mend(), bare.flaw()), (None, None));
        bare.store.restart();
        bare.store
            .client()
            .ask_text("MULTI; INCR n; SET other 1; EXEC");
        assert_eq!(bare.count_after_restart(), "1");
    }
}

#[test]
fn files_with_holes_open_with_every_write_and_are_flawed_until_their_rewrite() {
    for mut bare in stores::releases().iter().map(|it| Bare::start(it)) {
        bare.store.kill();
        bare.append(&[
            TRANSACTION,
            &[0; 700],
            TRANSACTION,
            &[0],
            TRANSACTION,
            &TRANSACTION[..45],
        ]);
        // Imitate a failed AOF rewrite, which leaves an additional incremental file and an
        // unfinished temporary file.
        let manifest = bare.last_file().with_file_name("appendonly.aof.manifest");
        if let Ok(mut lines) = File::options().append(true).open(&manifest) {
            let file = File::options().write(true).open(bare.last_file()).unwrap();
            file.set_len(file.metadata().unwrap().len() - 45).unwrap();
            fs::write(manifest.with_file_name("appendonly.aof.9.incr.aof"), "").unwrap();
            writeln!(lines, "file appendonly.aof.9.incr.aof seq 9 type i").unwrap();
        }
        let leftover = bare.site.store_dir().join("temp-rewriteaof-7.aof");
        fs::write(&leftover, "REDIS").unwrap();

        assert_eq!(bare.mend(), None);
        assert_eq!(bare.count_after_restart(), "3");
        assert_eq!(bare.flaw(), Some(FileFlaw::Loaded));
        assert!(!leftover.exists());
        bare.rewrite();
        assert_eq!(bare.flaw(), None);
    }
}

#[test]
fn a_failed_write_is_known_after_a_restart() {
    for mut bare in stores::releases().iter().map(|it| Bare::start(it)) {
        note_failed_write(&bare.site);
        assert_eq!(bare.flaw(), Some(FileFlaw::FailedWrite));
        bare.store.kill();
        fs::remove_dir_all(bare.site.run_dir.join("launch")).unwrap();
        assert_eq!((bare.mend(), bare.flaw()), (None, Some(FileFlaw::Loaded)));
    }
}

#[test]
fn other_damage_stays_and_its_cost_is_counted() {
    for mut bare in stores::each().iter().map(|it| Bare::start(it)) {
        bare.store.kill();
        bare.append(&[&[0; 9], TRANSACTION, b"spoilt", TRANSACTION]);
        let found = bare.mend();
        let (dropped, total) = (LENGTH + 6, AppendFiles::of(&bare.site).bytes());
        assert_eq!(found, Some(Unmended::Damaged { dropped, total }));
        let rest = [TRANSACTION, b"spoilt", TRANSACTION].concat();
        assert!(fs::read(bare.last_file()).unwrap().ends_with(&rest));
    }
}
