//! Checks the syntax of container image names, so that no pod is replaced for an image that cannot exist.

/// The syntax error in the name of an image, if any.
pub(crate) fn fault(image: &str) -> Option<&'static str> {
    if image.contains("://") {
        return Some("an image's name must not have a scheme: remove :// and everything before it");
    }
    if image.is_empty() || image.contains(char::is_whitespace) {
        return Some("an image's name must not be empty or contain spaces");
    }
    let (name, digest) = match image.split_once('@') {
        Some((name, digest)) => (name, Some(digest)),
        None => (image, None),
    };
    if digest.is_some_and(|digest| !is_digest(digest)) {
        return Some(
            "the text after @ must be a digest, such as sha256: and 64 hexadecimal digits",
        );
    }
    // A colon before the last slash belongs to a port.
    let path_at = name.rfind('/').map_or(0, |slash| slash + 1);
    let (name, tag) = match name[path_at..].find(':') {
        Some(colon) => (&name[..path_at + colon], Some(&name[path_at + colon + 1..])),
        None => (name, None),
    };
    if tag.is_some_and(|tag| !is_tag(tag)) {
        return Some("a tag is made of letters, digits, '_', '.' and '-'");
    }
    let mut parts: Vec<&str> = name.split('/').collect();
    let has_registry =
        parts.len() > 1 && (parts[0].contains(['.', ':']) || parts[0] == "localhost");
    if has_registry && !is_registry(parts.remove(0)) {
        return Some("its registry is not a valid host name, or has an invalid port");
    }
    if parts.iter().any(|part| !is_part(part)) {
        return Some(
            "its path is made of lower-case letters and digits, with '.', '_' or '-' between them",
        );
    }
    None
}

/// Whether the image has a floating tag, such as `latest` or `8`, which its vendor moves to each
/// new minor release.
pub(crate) fn floats(image: &str) -> bool {
    const MOVING: [&str; 7] = [
        "latest", "unstable", "nightly", "alpine", "bullseye", "bookworm", "trixie",
    ];
    let name = image.rsplit('/').next().unwrap_or(image);
    let tag = name.split_once(':').map_or("latest", |(_, tag)| tag);
    let version = tag.split('-').next().unwrap_or(tag);
    // A number with more than two digits is a date or a build number, not a major version.
    let is_major = version.len() <= 2 && version.parse::<u8>().is_ok();
    let is_vendors = ["redis", "valkey", "kvrocks"]
        .iter()
        .any(|it| name.starts_with(it));
    is_vendors
        && !image.contains('@')
        && (is_major || MOVING.iter().any(|word| tag.starts_with(word)))
}

fn is_digest(text: &str) -> bool {
    text.split_once(':').is_some_and(|(algorithm, hex)| {
        !algorithm.is_empty() && hex.len() >= 32 && hex.bytes().all(|b| b.is_ascii_hexdigit())
    })
}

fn is_tag(text: &str) -> bool {
    let ok = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'.' | b'-');
    !text.is_empty() && text.len() <= 128 && text.bytes().all(ok) && !text.starts_with(['.', '-'])
}

fn is_registry(text: &str) -> bool {
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !text.ends_with(']') => (host, Some(port)),
        _ => (text, None),
    };
    let address = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'));
    let ok = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'-');
    let named = !host.is_empty() && host.bytes().all(ok) && !host.starts_with(['.', '-']);
    let addressed = address.is_some_and(|a| a.parse::<std::net::Ipv6Addr>().is_ok());
    (named || addressed) && port.is_none_or(|port| port.parse::<u16>().is_ok())
}

fn is_part(text: &str) -> bool {
    let ok =
        |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || matches!(b, b'.' | b'_' | b'-');
    let edge = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    text.bytes().all(ok) && text.starts_with(edge) && text.ends_with(edge)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_impossible_image_names_are_refused() {
        let digest = format!("valkey@sha256:{}", "a".repeat(64));
        for right in [
            "docker.io/valkey/valkey:8",
            "valkey",
            "localhost/no-such-image:1",
            "localhost:5000/team/a_b:1.2-x",
            "[::1]:5000/engine",
            "registry.example.com:5000/engine",
            "operator:1",
            &digest,
        ] {
            assert_eq!(fault(right), None, "{right}");
        }
        for wrong in [
            "http://docker.io/valkey/valkey:8",
            "",
            "valkey valkey",
            "docker.io/Valkey/valkey:8",
            "valkey:",
            "valkey:8:9",
            "docker.io//valkey",
            "docker.io/valkey/",
            "valkey@8",
            "registry.example.com:port/engine",
        ] {
            assert!(fault(wrong).is_some(), "{wrong}");
        }
    }
}
