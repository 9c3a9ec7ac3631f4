//! Checks that the manual mentions every Kubernetes annotation of the API, so that users can look
//! each one up.

use super::Findings;

/// The file that defines the annotations.
pub(crate) const SOURCE: &str = "crates/dynomite-api/src/annotations.rs";

/// Finds every annotation of `source` that none of the pages mentions.
pub(crate) fn check(source: &str, pages: &[String]) -> Findings {
    let missing = |name: &&str| !pages.iter().any(|page| names(page, name));
    values(source)
        .filter(missing)
        .map(|name| format!("{SOURCE}: no page of docs/ explains `{name}`"))
        .collect()
}

/// The annotation names in `source`, which are the values of its `ANNOTATION_*` constants.
fn values(source: &str) -> impl Iterator<Item = &str> {
    let constants = source.split("pub const ANNOTATION_").skip(1);
    constants.filter_map(|constant| constant.split('"').nth(1))
}

/// Whether a page mentions `name` itself, and not just a longer name that starts with it.
fn names(page: &str, name: &str) -> bool {
    let goes_on = |next: char| next.is_ascii_alphanumeric() || next == '-';
    let mut found = page.match_indices(name);
    found.any(|(at, _)| !page[at + name.len()..].starts_with(goes_on))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_annotation_that_no_page_explains_is_found() {
        let source = "pub const ANNOTATION_A: &str = \"x/a\";\npub const LABEL_B: &str = \"x/b\";\n\
                      pub const ANNOTATION_C: &str =\n    \"x/c\";\n";
        let pages = ["`x/a-longer`".to_owned(), "`x/c=1`".to_owned()];
        let findings = check(source, &pages);
        assert_eq!(findings.len(), 1, "{findings:?}");
        assert!(findings[0].ends_with("explains `x/a`"));
    }
}
