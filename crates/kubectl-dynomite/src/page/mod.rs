//! Implements `ui`, which serves the ring's status and metrics as a live web page on the loopback
//! address.
//!
//! One loop polls the cluster, and HTTP requests only get that loop's last result. So no HTTP
//! request, whoever sends it, can cause an API call with the user's credentials.

use std::collections::VecDeque;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context as _, Result};
use axum::Router;
use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use http::{HeaderMap, Method, StatusCode, header};
use jiff::Timestamp;
use serde::Serialize;
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::output;
use crate::ring::Ring;
use crate::scrape::{self, Scrapes, Traffic};
use crate::view::View;

const INTERVAL: Duration = Duration::from_secs(2);
/// How many samples the page's charts show. They cover about five minutes.
const HISTORY: usize = 150;
/// The Content Security Policy. The page loads nothing from other origins, and the browser refuses
/// to turn any text into markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

#[derive(Default, Serialize)]
struct Picture {
    view: Option<View>,
    history: VecDeque<(Timestamp, Traffic)>,
    /// The error of the last poll, if it has failed. `view` is then outdated.
    error: Option<String>,
}

pub(crate) async fn serve(ring: &Ring, port: u16) -> Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
    let listener = listener
        .with_context(|| format!("port {port} cannot be used, so choose another --port"))?;
    output::sentence(&format!("http://{}/", listener.local_addr()?))?;
    output::note("Open this address in a browser. Press Ctrl-C to stop the server.");
    let (sender, picture) = watch::channel(Picture::default());
    let server = axum::serve(listener, Router::new().fallback(answer).with_state(picture));
    tokio::select! {
        ended = server => Ok(ended?),
        () = observe(ring, sender) => Ok(()),
    }
}

async fn observe(ring: &Ring, picture: watch::Sender<Picture>) {
    let mut earlier = Scrapes::new();
    loop {
        match ring.read_again().await {
            Ok(ring) => {
                let later = scrape::all(&ring).await;
                picture.send_modify(|picture| {
                    if picture.history.len() == HISTORY {
                        picture.history.pop_front();
                    }
                    picture.history.push_back((
                        Timestamp::now(),
                        Traffic::between(&earlier, &later, |_| true),
                    ));
                    picture.view = Some(View::new(&ring, &later));
                    picture.error = None;
                });
                earlier = later;
            }
            Err(error) => picture.send_modify(|picture| picture.error = Some(format!("{error:#}"))),
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

async fn answer(State(picture): State<watch::Receiver<Picture>>, request: Request) -> Response {
    if !is_from_own_page(request.headers()) {
        return (
            StatusCode::FORBIDDEN,
            "Type the address that kubectl dynomite ui has printed.",
        )
            .into_response();
    }
    if request.method() != Method::GET {
        return (StatusCode::METHOD_NOT_ALLOWED, "This page changes nothing.").into_response();
    }
    let file = |media_type: &'static str, text: &'static str| {
        ([(header::CONTENT_TYPE, media_type)], text).into_response()
    };
    let content = match request.uri().path() {
        "/" => file("text/html; charset=utf-8", include_str!("index.html")),
        "/page.css" => file("text/css", include_str!("page.css")),
        "/page.js" => file("text/javascript", include_str!("page.js")),
        "/picture.json" => axum::Json(&*picture.borrow()).into_response(),
        _ => StatusCode::NOT_FOUND.into_response(),
    };
    let headers = [
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    (headers, content).into_response()
}

/// Whether a request comes from the plugin's own page, and not from another web site. Another site
/// can make a browser call the loopback address, even under that site's own host name (DNS
/// rebinding). Any port is allowed, because an SSH tunnel may change it.
fn is_from_own_page(headers: &HeaderMap) -> bool {
    let get = |name: &str| headers.get(name).map(|it| it.to_str().unwrap_or_default());
    let host = get("host").unwrap_or_default();
    let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
    matches!(name, "127.0.0.1" | "localhost")
        && get("origin").is_none_or(|origin| origin.strip_prefix("http://") == Some(host))
        && matches!(get("sec-fetch-site"), None | Some("none" | "same-origin"))
}
