//! Tests of cron times and of the messages for wrong labels.

use super::*;
use crate::api::Moment;

fn times(cron: &str, from: &str) -> [String; 2] {
    let timetable = Timetable::parse(cron, None).expect("valid");
    let mut time = from.parse::<Moment>().expect("a time").0;
    [(); 2].map(|()| {
        time = timetable.next_after(time).expect("a next time");
        timetable.show(time)
    })
}

#[test]
fn a_nightly_job_runs_once_when_the_clocks_change() {
    let cron = "CRON_TZ=Europe/Berlin 30 2 * * *";
    assert_eq!(
        times(cron, "2026-03-28T12:00:00Z"),
        ["2026-03-29 03:00:00 CEST", "2026-03-30 02:30:00 CEST"]
    );
    assert_eq!(
        times(cron, "2026-10-24T12:00:00Z"),
        ["2026-10-25 02:30:00 CEST", "2026-10-26 02:30:00 CET"]
    );
    assert_eq!(times(cron, "2026-10-25T01:10:00Z")[0], "2026-10-26 02:30:00 CET");
}

#[test]
fn the_expressions_of_swarm_cronjob_are_understood() {
    for (cron, next) in [
        ("0/20 * * * * ?", "2026-01-01 00:00:20 UTC"),
        ("0 9 * * MON", "2026-01-05 09:00:00 UTC"),
        ("@midnight", "2026-01-02 00:00:00 UTC"),
        ("@every 1h30m", "2026-01-01 01:30:00 UTC"),
    ] {
        assert_eq!(times(cron, "2026-01-01T00:00:00.5Z")[0], next, "{cron}");
    }
}

#[test]
fn every_wrong_label_is_named() {
    for (mode, labels, expected) in [
        ("GlobalJob", "schedule.cron=61 * * * *", "cron: \"61 * * * *\" is not a cron"),
        ("GlobalJob", "schedule.cron=0 0 30 2 *", "does not exist"),
        ("GlobalJob", "schedule.cron=@every 0s", "1s or more"),
        ("GlobalJob", "schedule.cron=@daily;schedule.timezone=Mars", "timezone: expected"),
        ("GlobalJob", "schedule.corn=@daily", "corn: unknown setting"),
        ("Replicated", "schedule.cron=@daily", "needs the mode replicated-job"),
        ("Global", "autoscale.max=3", "needs the mode replicated"),
        ("Replicated", "autoscale.requests=3", "requests needs an HTTP route"),
        ("Replicated", "autoscale.min=0", "zero needs an HTTP route"),
        ("Replicated", "autoscale.min=4;autoscale.max=3", "below the minimum"),
        ("Replicated", "autoscale.max=3", "needs a target"),
        ("Replicated", "autoscale.max=3;autoscale.memory=60%", "--reserve-memory"),
        ("Replicated", "autoscale.max=3;autoscale.cpu=100", "90% of the limit"),
        ("Replicated", "autoscale.latency=soon;autoscale.up_step=0", "up_step: expected"),
        ("Replicated", "canary.steps=5", "needs an HTTP route"),
        ("Global", "canary.steps=5", "needs the mode replicated"),
        ("Replicated", "canary.steps=25%,5%", "rising percentages"),
        ("Replicated", "canary.steps=100;canary.header=x", "NAME=VALUE"),
        ("Replicated", "rebalance=never", "true or false"),
    ] {
        let template = serde_json::json!({"Resources": {"Limits": {"NanoCPUs": 1_000_000_000}}});
        let spec = serde_json::json!({"Mode": {mode: {}}, "TaskTemplate": template});
        let mut spec: ServiceSpec = serde_json::from_value(spec).expect("a spec");
        let pairs = labels.split(';').filter_map(|pair| pair.split_once('='));
        spec.labels =
            pairs.map(|(key, value)| (format!("swarmctl.{key}"), value.to_owned())).collect();
        let message: String = check(&spec, false).iter().map(ToString::to_string).collect();
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn step_of_one_as_day_or_weekday_is_a_wildcard() {
    let from = "2026-12-29T12:00:00Z";
    assert_eq!(times("0 0 */1 * MON", from), times("0 0 * * MON", from));
    assert_eq!(times("0 0 0 5 * */1", from), times("0 0 5 * *", from));
    assert!(Timetable::parse("0 0 30 2 */1", None).is_ok());
}

#[test]
fn backup_that_could_lose_data_is_refused() {
    for (settings, expected) in [
        ("", "choose a mode"),
        ("dump=d paths=/a", "two commands"),
        ("dump=d restore=r", "one whole volume"),
        ("mode=live paths=/c", "mounted writable at /c"),
        ("dump=d restore=r paths=/a/ keep_last=0", ""),
    ] {
        let mounts =
            ["/a", "/b"].map(|it| serde_json::json!({"Type": "bind", "Source": it, "Target": it}));
        let spec = serde_json::json!({"TaskTemplate": {"ContainerSpec": {"Mounts": mounts}}});
        let mut spec: ServiceSpec = serde_json::from_value(spec).expect("a spec");
        let pairs = settings
            .split(' ')
            .chain(["repository=vault", "schedule=@daily"])
            .filter_map(|it| it.split_once('='));
        spec.labels.extend(pairs.map(|(key, value)| (BACKUP.label(key), value.to_owned())));
        let errors = String::from_iter(check(&spec, false).into_iter().map(|it| it.message));
        assert!(errors.contains(expected), "{errors}");
        assert_eq!(
            BackupPolicy::of(&spec).map(|it| it.retention.last),
            expected.is_empty().then_some(1)
        );
    }
}

#[test]
fn step_from_a_weekday_reaches_sunday() {
    let from = "2026-12-29T12:00:00Z";
    for (step, days) in
        [("5/2", "5,0"), ("MON/3,2", "1,2,4,0"), ("*/2", "0,2,4,6"), ("1-5/2", "1,3,5")]
    {
        assert_eq!(
            times(&format!("0 0 * * {step}"), from),
            times(&format!("0 0 * * {days}"), from)
        );
    }
}
