//! Fuzz targets. Each takes any bytes, and panics if a parser does or if its answer breaks a rule.
//!
//! `./test fuzz` runs them under libFuzzer. Without it, the binary runs one on the files that it is given.
#![cfg_attr(fuzzing, no_main)]

mod connections;
mod cursors;
mod ids;
mod numbers;
mod search;
mod tables;

type Target = fn(&[u8]);

const TARGETS: [(&str, Target); 6] = [
    ("connections", connections::check),
    ("cursors", cursors::check),
    ("ids", ids::check),
    ("numbers", numbers::check),
    ("search", search::check),
    ("tables", tables::check),
];

/// One binary holds every target, so that it is linked once.
fn chosen() -> Target {
    let wanted = std::env::var("ACTA_FUZZ").unwrap_or_default();
    let found = TARGETS.into_iter().find(|(name, _)| *name == wanted);
    found.unwrap_or_else(|| panic!("set ACTA_FUZZ to one of {:?}", TARGETS.map(|(name, _)| name))).1
}

/// The first `N - 1` lines of an input and its rest. Missing ones are empty.
fn lines<const N: usize>(input: &str) -> [&str; N] {
    let mut lines = input.splitn(N, '\n');
    std::array::from_fn(|_| lines.next().unwrap_or_default())
}

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(|input: &[u8]| chosen()(input));

#[cfg(not(fuzzing))]
fn main() -> std::io::Result<()> {
    std::env::args_os().skip(1).try_for_each(|file| std::fs::read(file).map(|input| chosen()(&input)))
}

#[test]
fn every_fuzz_target_accepts_its_seeds() {
    for (name, check) in TARGETS {
        let seeds = std::fs::read_to_string(format!("{}/seeds/{name}.txt", env!("CARGO_MANIFEST_DIR"))).unwrap();
        assert!(!seeds.is_empty(), "{name}");
        seeds.lines().for_each(|seed| check(seed.replace('¶', "\n").as_bytes()));
    }
}
