use std::io::Read as _;

use super::*;

type Files = Vec<(String, Vec<u8>)>;

fn files() -> Files {
    let sizes = [
        ("000007.sst", 1500),
        ("000009.log", 0),
        (CURRENT, 16),
        ("MANIFEST-000005", BLOCK),
    ];
    let file =
        |(name, size): (&str, _)| (name.to_owned(), name.bytes().cycle().take(size).collect());
    sizes.map(file).into()
}

fn write(files: &Files) -> Vec<u8> {
    let mut stream = Vec::new();
    for (name, content) in files {
        let bytes = content.len() as u64;
        stream.extend([&header(name, bytes).unwrap(), &content[..], padding(bytes)].concat());
    }
    [&stream, END].concat()
}

fn read(stream: &[u8], piece: usize) -> Result<Files, TarError> {
    let (mut reader, mut files) = (TarReader::default(), Files::new());
    for mut piece in stream.chunks(piece) {
        while let Some(event) = reader.read(&mut piece)? {
            match event {
                TarEvent::File(name) => files.push((name, Vec::new())),
                TarEvent::Content(bytes) => files.last_mut().unwrap().1.extend(bytes),
            }
        }
    }
    reader.finish().map(|()| files)
}

/// Builds a tar stream, applies `change` to its first header, and corrects that header's checksum.
fn with_header(change: impl FnOnce(&mut Header)) -> Vec<u8> {
    let mut stream = write(&files());
    let mut header = Header::from_byte_slice(&stream[..BLOCK]).clone();
    change(&mut header);
    header.set_cksum();
    stream[..BLOCK].copy_from_slice(header.as_bytes());
    stream
}

#[test]
fn a_tar_stream_is_read_in_any_pieces_and_by_tar() {
    let stream = write(&files());
    for piece in [1, 7, BLOCK - 1, BLOCK, BLOCK + 1, stream.len()] {
        assert_eq!(read(&stream, piece), Ok(files()), "{piece}");
    }
    let mut tar = tar::Archive::new(&stream[..]);
    let entries = tar.entries().unwrap().map(|entry| {
        let (mut entry, mut content) = (entry.unwrap(), Vec::new());
        entry.read_to_end(&mut content).unwrap();
        (entry.path().unwrap().display().to_string(), content)
    });
    assert_eq!(entries.collect::<Files>(), files());
}

#[test]
fn a_file_may_have_a_terabyte() {
    let mut reader = TarReader::default();
    reader
        .read(&mut &header("1.sst", 1 << 40).unwrap()[..])
        .unwrap();
    assert_eq!(reader.content_left, 1 << 40);
}

#[test]
fn no_name_or_link_leaves_the_directory() {
    for name in [
        "../1.sst",
        "/1.sst",
        "1/2.sst",
        "..",
        "",
        ".sst",
        "1,2.sst",
        "OPTIONS-1/../../x",
        "1.sst\r\n",
    ] {
        let stream = with_header(|header| {
            let field = &mut header.as_old_mut().name;
            field.fill(0);
            field[..name.len()].copy_from_slice(name.as_bytes());
        });
        assert_eq!(read(&stream, BLOCK), Err(TarError::Name(name.to_owned())));
    }
    for kind in [
        EntryType::Symlink,
        EntryType::Link,
        EntryType::Directory,
        EntryType::GNULongName,
        EntryType::XHeader,
    ] {
        let stream = with_header(|header| header.set_entry_type(kind));
        assert_eq!(read(&stream, BLOCK), Err(TarError::Header), "{kind:?}");
    }
}

#[test]
fn a_damaged_archive_is_refused() {
    let (files, whole) = (files(), write(&files()));
    for length in 0..whole.len() {
        assert_eq!(read(&whole[..length], 4096), Err(TarError::Truncated));
    }
    let mut renamed = whole.clone();
    renamed[5] ^= 1;
    for (stream, error) in [
        (renamed, TarError::Header),
        ([&whole[..], &[0]].concat(), TarError::Trailing),
        (write(&files[..2].to_vec()), TarError::NoDatabase),
        (
            write(&vec![files[2].clone(); 2]),
            TarError::Order(CURRENT.to_owned()),
        ),
        (
            with_header(|header| header.set_size(u64::MAX)),
            TarError::Truncated,
        ),
    ] {
        assert_eq!(read(&stream, BLOCK), Err(error));
    }
}
