//! Controls a headless Chromium through `WebDriver`, to test the plugin's web page.

use std::process::Command;

use anyhow::{Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use dynomite_e2e::wait_for;
use serde_json::{Value, json};

use super::programs::{Background, WAIT_TIMEOUT, artifact, curl, text};

pub struct Browser {
    session: String,
    _driver: Background,
}

impl Browser {
    pub fn open(url: &str) -> Result<Self> {
        // Choose the port here instead of passing 0. Otherwise chromedriver would pick a port that
        // is free for IPv6, and fail if an IPv4 connection uses the same port.
        let port = workshop::ports::free(1)?.start;
        let (driver, address) = Background::server(
            Command::new("chromedriver").arg(format!("--port={port}")),
            "successfully on port ",
        )?;
        let mut flags = vec![
            "--headless",
            "--disable-gpu",
            "--disable-quic",
            "--disable-dev-shm-usage",
            "--hide-scrollbars",
            "--disable-background-networking",
            "--disable-component-update",
            "--no-proxy-server",
            // Block all name resolution, because the page must work without the internet.
            "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
        ];
        flags.extend(
            rustix::process::geteuid()
                .is_root()
                .then_some("--no-sandbox"),
        );
        let request =
            json!({"capabilities": {"alwaysMatch": {"goog:chromeOptions": {"args": flags}}}});
        let sessions = format!("http://{address}/session");
        let created = curl(&[&sessions, "--json", &request.to_string()])?;
        let browser = Self {
            session: format!("{sessions}/{}", text(&created["value"]["sessionId"])),
            _driver: driver,
        };
        browser.post("url", &json!({"url": url}))?;
        Ok(browser)
    }

    fn post(&self, path: &str, body: &Value) -> Result<Value> {
        Ok(curl(&[
            &format!("{}/{path}", self.session),
            "--json",
            &body.to_string(),
        ])?["value"]
            .take())
    }

    fn evaluate(&self, expression: &str) -> Result<Value> {
        self.post(
            "execute/sync",
            &json!({"script": format!("return {expression}"), "args": []}),
        )
    }

    /// Waits until exactly `count` elements match the selector and contain this text.
    pub fn wait(&self, count: usize, selector: &str, words: &str) -> Result<()> {
        let query = format!(
            "[...document.querySelectorAll({selector:?})].filter(it => it.textContent.includes({words:?})).length"
        );
        wait_for(
            &format!("{count} of {selector} with {words:?}"),
            WAIT_TIMEOUT,
            || {
                Ok(if self.evaluate(&query)? == count {
                    Ok(())
                } else {
                    Err(self.evaluate("document.body.innerText")?.to_string())
                })
            },
        )
    }

    /// Takes screenshots of the page in a wide and a narrow window. The page must not scroll
    /// sideways in either.
    pub fn photograph(&self, name: &str) -> Result<()> {
        for (shape, width, height) in [("wide", 1280, 820), ("narrow", 390, 2000)] {
            let size =
                json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false});
            self.post(
                "goog/cdp/execute",
                &json!({"cmd": "Emulation.setDeviceMetricsOverride", "params": size}),
            )?;
            let picture = curl(&[&format!("{}/screenshot", self.session)])?;
            std::fs::write(
                artifact(&format!("{name}-{shape}.png"))?,
                STANDARD.decode(text(&picture["value"]))?,
            )?;
            ensure!(
                self.evaluate("document.documentElement.scrollWidth")? == width,
                "the {shape} page overflows"
            );
        }
        Ok(())
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        if let Err(error) = curl(&["-X", "DELETE", &self.session]) {
            eprintln!("the browser was not closed: {error:#}");
        }
    }
}
