//! Parses each Rust source file into an outline for the checks of `cargo xtask tidy`: its modules,
//! functions and fields, and the paths that it mentions.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow};
use proc_macro2::{TokenStream, TokenTree};
use syn::spanned::Spanned;
use syn::visit::{self, Visit};
use syn::{Attribute, Block, Ident, Meta, Signature, UseTree, Visibility};

use crate::filesystem;

/// The `cfg` conditions that mark test-only items, spelt as `syn` prints them.
const TEST_ONLY: [&str; 2] = ["test", "any (test , feature = \"fixture\")"];

#[derive(Default)]
pub(crate) struct Source {
    /// Path relative to the root of the repository.
    pub(crate) path: PathBuf,
    pub(crate) text: String,
    pub(crate) functions: Vec<Function>,
    /// Every name that the file mentions: imports, other paths, and the names of called methods.
    names: Vec<Mention>,
    /// The scope of each field with restricted visibility, such as the `super` of `pub(super)`.
    field_scopes: Vec<Mention>,
    inline_modules: Vec<(String, RangeInclusive<usize>)>,
    test_modules: Vec<String>,
    test_lines: Vec<RangeInclusive<usize>>,
}

pub(crate) struct Function {
    pub(crate) name: String,
    pub(crate) lines: RangeInclusive<usize>,
    pub(crate) is_test: bool,
}

pub(crate) struct Mention {
    pub(crate) segments: Vec<String>,
    pub(crate) line: usize,
}

impl Mention {
    fn of<'a>(segments: impl IntoIterator<Item = &'a Ident>) -> Self {
        let mut segments = segments.into_iter().peekable();
        Self {
            line: segments.peek().map_or(0, |it| it.span().start().line),
            segments: segments.map(Ident::to_string).collect(),
        }
    }
}

impl Source {
    fn parse(path: PathBuf, text: String) -> Result<Self> {
        let file = syn::parse_file(&text)
            .map_err(|it| anyhow!("{}:{}: {it}", path.display(), it.span().start().line))?;
        let mut source = Self {
            path,
            text,
            ..Self::default()
        };
        source.visit_file(&file);
        Ok(source)
    }

    #[cfg(test)]
    pub(crate) fn new(path: PathBuf, text: &str) -> Self {
        Self::parse(path, text.to_owned()).unwrap()
    }

    /// The crate's folder name, for sources below `crates/`.
    pub(crate) fn package(&self) -> Option<&str> {
        self.path
            .strip_prefix("crates")
            .ok()?
            .iter()
            .next()?
            .to_str()
    }

    /// Whether the whole file is test code.
    pub(crate) fn is_test(&self) -> bool {
        self.path
            .iter()
            .any(|part| part == "tests" || part == "tests.rs" || part == "benches")
    }

    /// Whether a line is product code, and not inside a `#[cfg(test)]` item.
    pub(crate) fn ships(&self, line: usize) -> bool {
        !self.test_lines.iter().any(|it| it.contains(&line))
    }

    pub(crate) fn shipped_names(&self) -> impl Iterator<Item = &Mention> {
        self.names.iter().filter(|it| self.ships(it.line))
    }

    pub(crate) fn shipped_field_scopes(&self) -> impl Iterator<Item = &Mention> {
        self.field_scopes.iter().filter(|it| self.ships(it.line))
    }

    /// The path of this file's module, which is also the folder of its child modules.
    pub(crate) fn module_path(&self) -> PathBuf {
        match self.path.file_stem().and_then(|stem| stem.to_str()) {
            Some("lib" | "main" | "mod") => self.path.with_file_name(""),
            _ => self.path.with_extension(""),
        }
    }

    /// Resolves a mentioned path to an absolute path, in the form of [`Self::module_path`].
    pub(crate) fn resolve(&self, mention: &Mention) -> PathBuf {
        let mut path = self.module_path();
        let around = self
            .inline_modules
            .iter()
            .filter(|it| it.1.contains(&mention.line));
        path.extend(around.map(|it| &it.0));
        for segment in &mention.segments {
            match segment.as_str() {
                "crate" => while !path.ends_with("src") && path.pop() {},
                "super" => drop(path.pop()),
                "self" => {}
                name => path.push(name),
            }
        }
        path
    }

    fn add_function(&mut self, attributes: &[Attribute], signature: &Signature, body: &Block) {
        let names_test = |it: &Attribute| it.path().segments.iter().any(|it| it.ident == "test");
        self.functions.push(Function {
            name: signature.ident.to_string(),
            lines: signature.fn_token.span.start().line..=body.brace_token.span.close().end().line,
            is_test: attributes.iter().any(names_test),
        });
    }

    fn add_imports(&mut self, prefix: &[&Ident], tree: &UseTree) {
        let with = |ident| [prefix, &[ident]].concat();
        match tree {
            UseTree::Path(it) => self.add_imports(&with(&it.ident), &it.tree),
            UseTree::Group(it) => it.items.iter().for_each(|it| self.add_imports(prefix, it)),
            UseTree::Name(it) => self.names.push(Mention::of(with(&it.ident))),
            UseTree::Rename(it) => self.names.push(Mention::of(with(&it.ident))),
            UseTree::Glob(_) => {
                let mut all = Mention::of(prefix.iter().copied());
                all.segments.push("*".to_owned());
                self.names.push(all);
            }
        }
    }

    /// If the item has `#[cfg(test)]`, records its lines as test code and returns true.
    fn note_test_item(&mut self, attributes: &[Attribute], item: &impl Spanned) -> bool {
        let is_test = attributes.iter().any(|it| {
            matches!(&it.meta, Meta::List(it) if it.path.is_ident("cfg") && TEST_ONLY.contains(&&*it.tokens.to_string()))
        });
        if is_test {
            let span = item.span();
            self.test_lines.push(span.start().line..=span.end().line);
        }
        is_test
    }
}

impl Visit<'_> for Source {
    fn visit_item_mod(&mut self, item: &syn::ItemMod) {
        if self.note_test_item(&item.attrs, item) {
            self.test_modules.push(item.ident.to_string());
        }
        if let Some((braces, _)) = &item.content {
            let span = braces.span.span();
            self.inline_modules
                .push((item.ident.to_string(), span.start().line..=span.end().line));
        }
        visit::visit_item_mod(self, item);
    }

    fn visit_item_impl(&mut self, item: &syn::ItemImpl) {
        self.note_test_item(&item.attrs, item);
        visit::visit_item_impl(self, item);
    }

    fn visit_item_fn(&mut self, item: &syn::ItemFn) {
        self.note_test_item(&item.attrs, item);
        self.add_function(&item.attrs, &item.sig, &item.block);
        visit::visit_item_fn(self, item);
    }

    fn visit_impl_item_fn(&mut self, item: &syn::ImplItemFn) {
        self.note_test_item(&item.attrs, item);
        self.add_function(&item.attrs, &item.sig, &item.block);
        visit::visit_impl_item_fn(self, item);
    }

    fn visit_item_use(&mut self, item: &syn::ItemUse) {
        self.note_test_item(&item.attrs, item);
        self.add_imports(&[], &item.tree);
    }

    fn visit_field(&mut self, field: &syn::Field) {
        if let Visibility::Restricted(scope) = &field.vis {
            self.field_scopes
                .push(Mention::of(scope.path.segments.iter().map(|it| &it.ident)));
        }
        visit::visit_field(self, field);
    }

    /// Skips visibilities: the path in `pub(in ...)` does not count as a use of that module.
    fn visit_visibility(&mut self, _: &Visibility) {}

    fn visit_path(&mut self, path: &syn::Path) {
        self.names
            .push(Mention::of(path.segments.iter().map(|it| &it.ident)));
        visit::visit_path(self, path);
    }

    fn visit_expr_method_call(&mut self, call: &syn::ExprMethodCall) {
        self.names.push(Mention::of([&call.method]));
        visit::visit_expr_method_call(self, call);
    }

    fn visit_macro(&mut self, call: &syn::Macro) {
        // Find the tests in `proptest!` by scanning its tokens for `fn`, because the macro has its
        // own syntax, which `syn` cannot parse.
        if call.path.segments.iter().any(|it| it.ident == "proptest") {
            let tokens: Vec<_> = call.tokens.clone().into_iter().collect();
            for pair in tokens.windows(2) {
                if let [TokenTree::Ident(keyword), name] = pair
                    && keyword == "fn"
                {
                    let (line, name) = (name.span().start().line, name.to_string());
                    self.functions.push(Function {
                        name,
                        lines: line..=line,
                        is_test: true,
                    });
                }
            }
        }
        visit::visit_macro(self, call);
    }

    /// Collects the paths in a macro's arguments. The arguments cannot be parsed as Rust, so any
    /// names that are joined by `::` count as a path.
    fn visit_token_stream(&mut self, tokens: &TokenStream) {
        let mut colons = 0;
        for token in tokens.clone() {
            match (&token, self.names.last_mut()) {
                (TokenTree::Ident(it), Some(path)) if colons == 2 => {
                    path.segments.push(it.to_string());
                }
                (TokenTree::Ident(it), _) => self.names.push(Mention::of([it])),
                (TokenTree::Group(it), _) => self.visit_token_stream(&it.stream()),
                _ => {}
            }
            let is_colon = matches!(token, TokenTree::Punct(it) if it.as_char() == ':');
            colons = if is_colon { colons + 1 } else { 0 };
        }
    }
}

/// The sources below a `src` folder, without the files of `#[cfg(test)]` modules.
pub(crate) fn outside_tests(sources: &[Source]) -> impl Iterator<Item = &Source> {
    let mut test_modules = BTreeSet::new();
    for source in sources {
        test_modules.extend(
            source
                .test_modules
                .iter()
                .map(|it| source.module_path().join(it)),
        );
    }
    sources.iter().filter(move |source| {
        let path = source.module_path();
        path.iter().any(|part| part == "src")
            && !path.ancestors().any(|it| test_modules.contains(it))
    })
}

/// Every source below `crates/` and `tests/`.
pub(crate) fn read_all(root: &Path) -> Result<Vec<Source>> {
    let mut sources = Vec::new();
    for part in ["crates", "tests"] {
        for path in super::find_files(&root.join(part), &["rs"])? {
            let text = filesystem::read_text(&path)?;
            let path = path.strip_prefix(root).unwrap_or(&path).to_owned();
            sources.push(Source::parse(path, text)?);
            // Clear the parser's span data. Otherwise the parser keeps the text of all files, and
            // searches all of it for each line number.
            proc_macro2::extra::invalidate_current_thread_spans();
        }
    }
    Ok(sources)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_found_in_shipped_code_and_its_macros() {
        let text = "use a::{b, c::*};\nfn f() { m!(x: d::e, \"no::text\"); } // no::comment\n\
                    #[cfg(test)]\nmod tests { use no::test; }";
        let source = Source::new(PathBuf::new(), text);
        let names: Vec<_> = source
            .shipped_names()
            .map(|it| it.segments.join("::"))
            .collect();
        assert_eq!(names, ["a::b", "a::c::*", "m", "x", "d::e"]);
    }

    #[test]
    fn a_mistake_of_syntax_is_reported_with_its_line() {
        let error = Source::parse("a.rs".into(), "\nfn () {}".into())
            .err()
            .unwrap();
        assert!(error.to_string().starts_with("a.rs:2: "), "{error}");
    }
}
