//! Tests of how long a planned stop waits for connections.

use super::*;
use crate::net::names::tests::orders as names_orders;

#[test]
fn last_task_without_a_setting_drains_briefly() {
    for (is_last, setting, seconds) in [(false, None, 30), (true, None, 10), (true, Some("9s"), 9)]
    {
        let mut one = One::started(running(ContainerHealth::Unchecked));
        assert_eq!(one.state(), TaskState::Running);
        let id = ServiceId(Id(1));
        one.orders.services = names_orders().services;
        let service = Arc::make_mut(one.orders.services.get_mut(&id).expect("a service"));
        service.routing.insert("swarmctl.route.port".into(), "80".into());
        if let Some(setting) = setting {
            service.routing.insert(model::routing::DRAIN_LABEL.into(), setting.into());
        }
        if is_last {
            service.backends.clear();
        }
        one.order().service = id;
        one.order().desired = Desired::Shutdown;
        assert_eq!(one.step(), Some(TaskStep::Drain { limit: Millis::from_secs(seconds) }));
    }
}
