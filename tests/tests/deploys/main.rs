//! `specs/notes` is deployed again and again under load, and each exit code tells the truth.
//!
//! A few cases run by default. `SWARMCTL_DEPLOYS` is `all`, or names cases with commas between
//! them: see `make test-deploys`.

mod cases;
mod judge;
mod load;
mod project;
mod site;

use std::time::Instant;

use anyhow::Result;
use cluster_tests::lab::make_images;

use crate::judge::Judge;
use crate::site::Site;

mod on_real_hosts {
    use super::*;

    #[test]
    fn deploy_succeeds_exactly_when_new_version_serves() -> Result<()> {
        let names = std::env::var("SWARMCTL_DEPLOYS").ok();
        let cases = cases::select(names.as_deref().unwrap_or(cases::DEFAULT))?;

        let images = tempfile::tempdir()?;
        if let Some(missing) = make_images(images.path(), &["python", "databases"]) {
            assert!(names.is_none(), "{missing}");
            test_kit::skip(&missing);
            return Ok(());
        }
        let site = Site::up(images.path());
        drop(images);

        let mut judge = Judge::new(&site)?;
        let (mut summary, mut failed) = (String::new(), 0);
        for (name, case) in cases {
            println!("\n== {name}");
            let began = Instant::now();
            let outcome = case(&mut judge);
            judge.record(outcome);
            let failures = judge.take_failures();
            let verdict = if failures.is_empty() { "ok" } else { "FAILED" };
            summary += &format!("{name:<28}{:>4} s  {verdict}\n", began.elapsed().as_secs());
            summary.extend(failures.iter().map(|failure| format!("    {failure}\n")));
            if failures.is_empty() {
                continue;
            }
            failed += 1;
            site.print_evidence();
            if let Err(error) = judge.recover() {
                summary += &format!("no further case can run: {error:#}\n");
                break;
            }
        }
        assert!(failed == 0, "failed cases: {failed}\n{summary}");
        println!("\n{summary}");
        Ok(())
    }
}
