//! The other job queues that Acta is compared with. Their workers are in `benches/peers`.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

const SOURCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/peers");
const NODE_FILES: [&str; 6] =
    ["package.json", "package-lock.json", "flows.mjs", "graphile.mjs", "pg-boss.mjs", "protocol.mjs"];

/// The folder in which the peers are installed.
#[derive(Debug)]
pub struct Peers(PathBuf);

impl Peers {
    /// Installs the Node.js peers in `folder`. Needs npm.
    pub fn install(folder: PathBuf) -> Result<Self> {
        std::fs::create_dir_all(&folder)?;
        for name in NODE_FILES {
            std::fs::copy(Path::new(SOURCE).join(name), folder.join(name))?;
        }
        let npm = Command::new("npm")
            .args(["install", "--silent", "--no-audit", "--ignore-scripts"])
            .current_dir(&folder)
            .status();
        ensure!(npm.context("install Node.js with npm")?.success(), "npm could not install the peers");
        Ok(Self(folder))
    }

    /// Builds River's program.
    pub fn build_river(&self) -> Result<()> {
        let cargo = Command::new("cargo")
            .args(["build", "--quiet", "--release", "--target-dir"])
            .arg(&self.0)
            .current_dir(Path::new(SOURCE).join("river"))
            .status();
        ensure!(cargo?.success(), "cargo could not build River's program");
        Ok(())
    }

    /// The command that runs a Node.js peer.
    pub fn node(&self, script: &str) -> Command {
        let mut node = Command::new("node");
        node.arg(self.0.join(script));
        node
    }

    /// The command that runs River's program.
    pub fn river(&self) -> Command {
        Command::new(self.0.join("release/river-peer"))
    }
}
