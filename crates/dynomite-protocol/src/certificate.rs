//! Reads the common name of an X.509 certificate, which identifies the certificate's holder.

/// The first common name in the subject of a certificate in DER.
pub fn common_name(der: &[u8]) -> Option<String> {
    common_names(der)?.into_iter().next()?
}

/// The subject's common name; `None` if the subject has several. The operator never signs a
/// certificate with several common names.
pub fn sole_common_name(der: &[u8]) -> Option<String> {
    let [name] = <[_; 1]>::try_from(common_names(der)?).ok()?;
    name
}

/// All common names in a certificate's subject. An entry is `None` for a name that is not text.
fn common_names(der: &[u8]) -> Option<Vec<Option<String>>> {
    let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
    let names = certificate.subject().iter_common_name();
    Some(
        names
            .map(|name| name.as_str().ok().map(str::to_owned))
            .collect(),
    )
}
