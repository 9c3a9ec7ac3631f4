//! Finds and aborts orphaned uploads. A killed process leaves them behind, and object listings do
//! not show them.

use std::path::{Path as File, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use object_store::Error as Failure;
use object_store::aws::AmazonS3;
use object_store::client::HttpClient;
use object_store::multipart::MultipartStore as _;
use object_store::path::Path;
use object_store::signer::{Method, SignedUrlOptions, Signer as _};

use crate::bucket::Bucket;
use crate::error::{BucketError, FailureReason};
use crate::s3::S3State;

/// The most incomplete uploads that one call examines. The rest wait for the next call.
const AT_ONCE: usize = 1000;
/// How long the signed URL of the listing is valid.
const SIGNED_URL_TTL: Duration = Duration::from_mins(5);
/// Maximum depth of the search in a local directory.
const DEEPEST: usize = 8;

/// How to find a storage's incomplete uploads.
#[derive(Clone)]
pub(crate) enum UploadListing {
    /// S3 lists them through `ListMultipartUploads`, which `object_store` does not offer.
    S3(Arc<AmazonS3>, HttpClient, Arc<S3State>),
    /// In a local directory, incomplete uploads are files named `<key>#<number>`.
    Local(PathBuf),
    /// The storage does not list incomplete uploads. Azure drops uncommitted blocks after a week.
    /// Google drops them according to a lifecycle rule of the bucket.
    Hidden,
}

struct IncompleteUpload {
    key: String,
    begun: Option<Timestamp>,
    id: String,
}

impl Bucket {
    /// Aborts incomplete uploads below `under`, which is a prefix of whole path segments. `left`
    /// gets each upload's key and start time, and returns whether to abort it. Some servers, such
    /// as `SeaweedFS`, list no start times. Returns the number of aborted uploads, which is 0 if
    /// the storage does not list uploads.
    ///
    /// # Errors
    /// Any error of the storage; some uploads may be aborted by then.
    pub async fn end_uploads(
        &self,
        under: &str,
        left: impl Fn(&str, Option<Timestamp>) -> bool,
    ) -> Result<usize, BucketError> {
        let path = self.path(under)?;
        let mut ended = 0;
        match &self.uploads {
            UploadListing::Hidden => {}
            UploadListing::S3(store, client, _) => {
                let asked = list_incomplete(store, client, &path).await;
                let found =
                    asked.map_err(|error| self.explain("list uploads to", under, &error))?;
                for upload in found.iter().filter(|it| left(&it.key, it.begun)) {
                    let path = self.path(&upload.key)?;
                    let given_up = store.abort_multipart(&path, &upload.id).await;
                    match given_up.map_err(|error| self.explain("abort", &upload.key, &error)) {
                        Ok(()) => ended += 1,
                        // Ignore a missing upload, because another process has aborted it first.
                        Err(error) if error.reason == FailureReason::NoSuchObject => {}
                        Err(error) => return Err(error),
                    }
                }
            }
            UploadListing::Local(root) => {
                let (root, within) = (root.clone(), path.as_ref().to_owned());
                let walked = tokio::task::spawn_blocking(move || staged(&root, &within)).await;
                for upload in walked.unwrap_or_default() {
                    if left(&upload.key, upload.begun) && std::fs::remove_file(&upload.id).is_ok() {
                        ended += 1;
                    }
                }
            }
        }
        Ok(ended)
    }
}

async fn list_incomplete(
    store: &AmazonS3,
    client: &HttpClient,
    under: &Path,
) -> object_store::Result<Vec<IncompleteUpload>> {
    let failed = |source: Box<dyn std::error::Error + Send + Sync>| Failure::Generic {
        store: "S3",
        source,
    };
    let query = [
        ("uploads", String::new()),
        ("prefix", format!("{under}/")),
        ("max-uploads", AT_ONCE.to_string()),
    ];
    let signed = SignedUrlOptions::new().with_query(query);
    let root = Path::default();
    let url = store
        .signed_url_opts(Method::GET, &root, SIGNED_URL_TTL, &signed)
        .await?;
    let request =
        http::Request::get(url.as_str()).body(object_store::client::HttpRequestBody::empty());
    let request = request.map_err(|error| failed(error.into()))?;
    let answer = client.execute(request).await;
    let answer = answer.map_err(|error| failed(error.into()))?;
    let status = answer.status();
    let body = answer.into_body().bytes().await;
    let body = body.map_err(|error| failed(error.into()))?;
    let body = String::from_utf8_lossy(&body);
    if !status.is_success() {
        return Err(failed(format!("status code: {status}: {body}").into()));
    }
    Ok(read(&body))
}

/// Parses a listing of uploads, and skips entries that it cannot read.
fn read(body: &str) -> Vec<IncompleteUpload> {
    let uploads = body.split("<Upload>").skip(1);
    let found = uploads.filter_map(|upload| {
        let (upload, _) = upload.split_once("</Upload>")?;
        let text = |name: &str| {
            let (_, rest) = upload.split_once(&format!("<{name}>"))?;
            let (text, _) = rest.split_once(&format!("</{name}>"))?;
            // Skip text with an XML escape. Our object keys need no escapes, so such an upload is
            // not ours.
            (!text.contains('&')).then(|| text.to_owned())
        };
        Some(IncompleteUpload {
            key: text("Key")?,
            begun: text("Initiated").and_then(|time| time.parse().ok()),
            id: text("UploadId")?,
        })
    });
    found.take(AT_ONCE).collect()
}

/// The incomplete uploads in a local directory. These are files named `<key>#<number>`.
fn staged(root: &File, under: &str) -> Vec<IncompleteUpload> {
    let mut found = Vec::new();
    let mut open = vec![(root.join(under), 0)];
    while let Some((directory, depth)) = open.pop() {
        for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
            let (path, kind) = (entry.path(), entry.file_type());
            if kind.as_ref().is_ok_and(std::fs::FileType::is_dir) && depth < DEEPEST {
                open.push((path, depth + 1));
                continue;
            }
            let within = path.strip_prefix(root).ok().and_then(File::to_str);
            let key = within.and_then(|within| {
                let (key, number) = within.rsplit_once('#')?;
                number.parse::<u64>().ok().map(|_| key.to_owned())
            });
            let changed = entry.metadata().and_then(|facts| facts.modified());
            let begun = changed.ok().and_then(|time| Timestamp::try_from(time).ok());
            if let (Some(key), Some(id)) = (key, path.to_str()) {
                found.push(IncompleteUpload {
                    key,
                    begun,
                    id: id.to_owned(),
                });
            }
            if found.len() == AT_ONCE {
                return found;
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_read_and_what_is_strange_in_it_left_alone() {
        let upload = |key: &str, id: &str, time: &str| {
            format!(
                "<Upload><Key>{key}</Key><UploadId>{id}</UploadId><Initiator><ID>x</ID></Initiator>\
                 <Initiated>{time}</Initiated></Upload>"
            )
        };
        let body = format!(
            "<?xml version=\"1.0\"?><ListMultipartUploadsResult><Bucket>b</Bucket>{}{}{}{}\
             <IsTruncated>false</IsTruncated></ListMultipartUploadsResult>",
            upload("a/1.rdb", "i1", "2026-11-20T01:02:03.000Z"),
            upload("a/&amp;", "i2", "2026-11-20T01:02:03.000Z"),
            upload("a/2.rdb", "i3", "yesterday"),
            "<Upload><Key>a/3.rdb</Key><UploadId>i4</UploadId></Upload><Upload><Key>half",
        );
        let found = read(&body);
        let found: Vec<_> = found
            .iter()
            .map(|it| (&*it.key, &*it.id, it.begun))
            .collect();
        let begun = "2026-11-20T01:02:03Z".parse().expect("a time");
        assert_eq!(
            found,
            [
                ("a/1.rdb", "i1", Some(begun)),
                ("a/2.rdb", "i3", None),
                ("a/3.rdb", "i4", None)
            ]
        );
        assert!(read("").is_empty());
    }
}
