//! Runs luacheck on the Lua scripts that the stores execute. The linter is unpacked from Debian's
//! packages.

use std::env::consts::ARCH;
use std::process::Command;

use anyhow::Result;

use crate::image::DebianPackages;
use crate::stage::Stage;
use crate::{process, workspace};

const PACKAGES: [&str; 4] = ["lua5.1", "lua-check", "lua-argparse", "lua-filesystem"];

pub(super) fn check(stage: &Stage) -> Result<()> {
    let folder = std::path::absolute(workspace::target().join("images/luacheck"))?;
    let packages = DebianPackages::new(&PACKAGES, &folder, stage)?;
    let folder = folder.display();
    let modules = format!("{folder}/usr/share/lua/5.1");
    let mut lua = Command::new(packages.program("lua5.1"));
    lua.current_dir(workspace::root())
        .env("LUA_PATH", format!("{modules}/?.lua;{modules}/?/init.lua"))
        .env(
            "LUA_CPATH",
            format!("{folder}/usr/lib/{ARCH}-linux-gnu/lua/5.1/?.so"),
        )
        .arg(packages.program("luacheck"))
        .args(["--quiet", "--no-color", "crates"]);
    process::run(&mut lua, stage).map(drop)
}
