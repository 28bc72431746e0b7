//! Every route of the API, one in each row.
//!
//! A row reads `Name: Method "path", Role, "audit action", Flags…;`. The manager does not compile until
//! `orchestrator/src/api/routes/handlers.rs` has a handler for the name.

use super::{ApiRoute, FROM_PATH, RouteFlag, RouteMethod, RouteRole};
use crate::access::{AUTHENTICATE_PATH, RECORD_PATH};
use crate::api::DISK_PATH;

macro_rules! routes {
    ($($name:ident: $method:ident $path:expr, $role:ident, $action:expr $(, $flag:ident)*;)*) => {
        /// The name of a row of [`ROUTES`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum RouteName {
            $($name),*
        }

        /// All routes. Of two that match a request, the first one counts.
        pub static ROUTES: &[ApiRoute] = &[$(ApiRoute {
            name: RouteName::$name,
            method: RouteMethod::$method,
            path: $path,
            role: RouteRole::$role,
            action: $action,
            flags: &[$(RouteFlag::$flag),*],
        }),*];
    };
}

routes! {
    // Services
    ServiceList: Get "/services", Viewer, "service list", Dashboard;
    ServiceCreate: Post "/services/create", Deployer, "service create", Dashboard;
    ServiceInspect: Get "/services/{id}", Viewer, "service inspect", Dashboard;
    ServiceRemove: Delete "/services/{id}", Deployer, "service remove";
    ServiceUpdate: Post "/services/{id}/update", Deployer, "service update", Dashboard;
    ServiceRelease: Post "/services/{id}/release", Admin, "service release";
    RunCreate: Post "/services/{id}/run", Deployer, "service run", Dashboard;
    RunStart: Post "/services/{id}/run/start", Deployer, "service run start", Dashboard, AuditNever;
    RunRenew: Post "/services/{id}/run/renew", Deployer, "service run renew", Dashboard, AuditNever;
    ServiceLogs: Get "/services/{id}/logs", Viewer, "service logs", Dashboard;
    ServiceProgress: Get "/services/{id}/progress", Viewer, "service progress", Dashboard;
    ServiceDiff: Get "/services/{id}/diff", Viewer, "service diff", Dashboard;
    ServiceDistribution: Get "/services/{id}/distribution",
        Deployer, "service distribution", Dashboard, AuditNever;
    RolloutPause: Post "/services/{id}/rollout/pause", Deployer, "service rollout pause", Dashboard;
    RolloutResume: Post "/services/{id}/rollout/resume",
        Deployer, "service rollout resume", Dashboard;
    RolloutPromote: Post "/services/{id}/rollout/promote",
        Deployer, "service rollout promote", Dashboard;
    RolloutAbort: Post "/services/{id}/rollout/abort", Deployer, "service rollout abort", Dashboard;

    // Tasks, nodes and their storage
    TaskList: Get "/tasks", Viewer, "task list", Dashboard;
    TaskInspect: Get "/tasks/{id}", Viewer, "task inspect", Dashboard;
    TaskLogs: Get "/tasks/{id}/logs", Viewer, "task logs", Dashboard;
    TaskShell: Get "/tasks/{id}/shell", Deployer, "task shell", Dashboard, AuditAlways;
    TaskPortForward: Post "/tasks/{id}/port-forward", Deployer, "task port-forward", Dashboard;
    NodeList: Get "/nodes", Viewer, "node list", Dashboard;
    NodeInspect: Get "/nodes/{id}", Viewer, "node inspect", Dashboard;
    NodeRemove: Delete "/nodes/{id}", Admin, "node remove";
    NodeUpdate: Post "/nodes/{id}/update", Admin, "node update", Dashboard;
    ImageLoad: Post "/nodes/{id}/images/load", Admin, "node images load", Dashboard;
    ImageInspect: Get "/nodes/{id}/images/{name}/json", Admin, "node images {name} json", Dashboard;
    // A built image is named after its content, so a deployer replaces nobody's.
    ImageOffer: Post "/nodes/{id}/images/offer",
        Deployer, "node images offer", Dashboard, AuditNever;
    ImageImport: Post "/nodes/{id}/images/import", Deployer, "node images import", Dashboard;
    ImageCopy: Post "/nodes/{id}/images/copy", Deployer, "node images copy", Dashboard, AuditNever;
    NodeVolumes: Get "/nodes/{id}/volumes", ClusterViewer, "node volumes", Dashboard;
    VolumeList: Get "/cluster-volumes", Viewer, "volume list", Dashboard;
    VolumeRemove: Delete "/cluster-volumes", Admin, "volume remove";
    VolumeClaim: Post "/cluster-volumes/claim", Admin, "volume claim";
    VolumeForget: Post "/cluster-volumes/forget", Admin, "volume forget";
    VolumeUse: Post "/cluster-volumes/use", Admin, "volume use";

    // Networks, secrets and configs
    NetworkList: Get "/networks", Viewer, "network list", Dashboard;
    NetworkCreate: Post "/networks/create", Deployer, "network create";
    NetworkInspect: Get "/networks/{id}", Viewer, "network inspect", Dashboard;
    NetworkRemove: Delete "/networks/{id}", Deployer, "network remove";
    SecretList: Get "/secrets", Viewer, "secret list", Dashboard;
    SecretCreate: Post "/secrets/create", Deployer, "secret create";
    SecretInspect: Get "/secrets/{id}", Viewer, "secret inspect", Dashboard;
    SecretRemove: Delete "/secrets/{id}", Deployer, "secret remove";
    SecretUpdate: Post "/secrets/{id}/update", Deployer, "secret update";
    ConfigList: Get "/configs", Viewer, "config list", Dashboard;
    ConfigCreate: Post "/configs/create", Deployer, "config create";
    ConfigInspect: Get "/configs/{id}", Viewer, "config inspect", Dashboard;
    ConfigRemove: Delete "/configs/{id}", Deployer, "config remove";
    ConfigUpdate: Post "/configs/{id}/update", Deployer, "config update";

    // Stacks
    ComposeConvert: Post "/compose", Deployer, "compose set", Dashboard, AuditNever;
    StackList: Get "/stacks", Viewer, "stack list", Dashboard;
    StackDeploy: Post "/stacks/{name}", Deployer, "stack deploy", Dashboard, DryRun;
    StackRemove: Delete "/stacks/{name}", Deployer, "stack remove", DryRun;
    StackServices: Get "/stacks/{name}/services", Viewer, "stack services", Dashboard;
    StackRevisions: Get "/stacks/{name}/revisions", Viewer, "stack revisions", Dashboard;
    StackRevision: Get "/stacks/{name}/revisions/{number}",
        Viewer, "stack revisions {number}", Dashboard;
    StackDiff: Get "/stacks/{name}/diff", Viewer, "stack diff", Dashboard;
    StackLogs: Get "/stacks/{name}/logs", Viewer, "stack logs", Dashboard;
    StackRollback: Post "/stacks/{name}/rollback", Deployer, "stack rollback", Dashboard, DryRun;

    // The cluster
    SwarmInspect: Get "/swarm", Admin, "cluster inspect";
    SwarmUpdate: Post "/swarm/update", Admin, "cluster update";
    SwarmUnlockKey: Get "/swarm/unlockkey", Admin, "cluster unlockkey", AuditAlways;
    SwarmUnlock: Post "/swarm/unlock", Admin, "cluster unlock";
    SwarmInit: Post "/swarm/init", Admin, "cluster init";
    SwarmJoin: Post "/swarm/join", Admin, "cluster join", AuditIfWritten;
    SwarmInfo: Get "/_swarm/info", ClusterViewer, "cluster info", DenyReadOnly;
    IngressLogs: Get "/ingress/logs", Deployer, "cluster ingress logs", Dashboard;
    IngressRetry: Post "/ingress/retry", Admin, "cluster ingress retry";
    IngressImport: Post "/ingress/import", Admin, "cluster ingress import";
    Ingress: Get "/ingress", Viewer, "cluster ingress", Dashboard;
    Rebalance: Post "/rebalance", Admin, "cluster rebalance", Dashboard, DryRun;
    Backup: Get "/backup", Admin, "cluster backup", AuditAlways;
    BackupReplaced: Get "/backup/replaced/{id}", Admin, "cluster backup replaced {id}", AuditAlways;
    SwarmUpgrade: Get "/swarm/upgrade", ClusterViewer, "cluster upgrade";
    SwarmFinalize: Post "/swarm/finalize", Admin, "cluster finalize";
    NodeResync: Post "/nodes/{id}/resync", Admin, "node resync", Dashboard;
    Restore: Post "/backup", Admin, "cluster restore", DryRun;
    OpenApi: Get "/openapi.json", Viewer, "openapi.json list";

    // Observation
    Events: Get "/events", Viewer, "cluster events", Dashboard;
    Watch: Get "/watch", Viewer, "cluster watch", Dashboard;
    Explain: Get "/explain/{kind}/{id}", Viewer, "{kind} explain", Dashboard;
    ExplainImpact: Post "/explain/impact",
        Deployer, "cluster explain impact", Dashboard, AuditNever;
    NodeImpact: Get "/nodes/{id}/impact", Viewer, "node impact", Dashboard;
    NodeLoss: Get "/nodes/{id}/loss", Viewer, "node loss", Dashboard;
    Status: Get "/status", Viewer, "cluster status", Dashboard;
    History: Get "/history", Viewer, "cluster history", Dashboard;
    Usage: Get "/usage", Viewer, "usage list", Dashboard;
    UsageHistory: Get "/usage/{kind}/{id}", Viewer, "{kind} usage", Dashboard;
    ServiceTraffic: Get "/services/{id}/traffic", Viewer, "service traffic", Dashboard;
    LogSearch: Get "/swarm/logs", Viewer, "log list", Dashboard;
    NotificationList: Get "/swarm/notifications", Admin, "notification list";
    NotificationSet: Post "/swarm/notifications", Admin, "notification set";
    NotificationRemove: Delete "/swarm/notifications/{name}", Admin, "notification remove";
    NotificationTest: Post "/swarm/notifications/{name}/test", Admin, "notification test";

    // Moves, backups and restores
    VolumeMove: Post "/cluster-volumes/move", Admin, "volume move";
    VolumeBackup: Post "/cluster-volumes/backup", Deployer, "volume backup";
    VolumeSnapshots: Get "/cluster-volumes/snapshots", Deployer, "volume snapshots", Dashboard;
    VolumeRestore: Post "/cluster-volumes/restore", Admin, "volume restore";
    VolumeOperationList: Get "/cluster-volumes/operations", Viewer, "volume operations", Dashboard;
    VolumeOperationInspect: Get "/cluster-volumes/operations/{id}",
        Viewer, "volume operations {id}", Dashboard;
    VolumeOperationCancel: Delete "/cluster-volumes/operations/{id}",
        Admin, "volume operations {id}";
    RepositoryList: Get "/swarm/repositories", Admin, "repository list";
    RepositorySet: Post "/swarm/repositories", Admin, "repository set";
    RepositoryRemove: Delete "/swarm/repositories/{name}", Admin, "repository remove";
    RepositorySnapshots: Get "/swarm/repositories/{name}/snapshots", Admin, "repository snapshots";
    RepositoryCheck: Post "/swarm/repositories/{name}/check", Admin, "repository check";
    RepositoryBackup: Post "/swarm/repositories/{name}/backup", Admin, "repository backup";
    RepositoryUnlock: Post "/swarm/repositories/{name}/unlock", Admin, "repository unlock";
    RecoveryRead: Post "/backup/recovery", Admin, "cluster backup recovery";

    // Operations
    OperationList: Get "/operations", Viewer, "operation list", Dashboard;
    OperationInspect: Get "/operations/{id}", Viewer, "operation inspect", Dashboard;
    OperationCancel: Delete "/operations/{id}", Deployer, "operation cancel";
    Drain: Post "/operations/drain", Admin, "node drain";
    Recover: Post "/operations/recover", Admin, "cluster recover";

    // Tokens, logins, grants and the audit log
    TokenList: Get "/access/tokens", Admin, "token list";
    TokenCreate: Post "/access/tokens", Admin, "token create";
    TokenRemove: Delete "/access/tokens/{name}", Admin, "token remove";
    GrantList: Get "/access/grants", Viewer, "grant list", DenyReadOnly;
    GrantUpdate: Post "/access/grants", Admin, "grant set";
    ProviderList: Get "/access/providers", Admin, "provider list";
    ProviderSet: Post "/access/providers", Admin, "provider set";
    ProviderRemove: Delete "/access/providers/{name}", Admin, "provider remove";
    ProviderMap: Post "/access/providers/{name}/map", Admin, "provider map";
    ProviderUnmap: Post "/access/providers/{name}/unmap", Admin, "provider unmap";
    SessionInspect: Get "/access/session", Viewer, "session inspect";
    SessionRemove: Delete "/access/session", Viewer, "session remove";
    LoginOptions: Get "/login/options", Public, "session create", DenyReadOnly;
    LoginAuthorization: Get "/login/authorization/{name}", Public, "session create", DenyReadOnly;
    LoginDevice: Post "/login/device/{name}", Public, "session create", AuditIfWritten;
    LoginToken: Post "/login/token", Public, "session create", AuditIfWritten;
    AuditRead: Get "/audit", Admin, "cluster audit";
    Authenticate: Get AUTHENTICATE_PATH, Agent, "cluster authenticate";
    AuditAppend: Post RECORD_PATH, Agent, "cluster audit";

    // Requests for a node's engine, which Docker documents, and the files of the dashboard
    Container: Any "/containers/{id}", Deployer, FROM_PATH;
    ContainerSubpath: Any "/containers/{id}/{*rest}", Deployer, FROM_PATH;
    Exec: Any "/exec/{id}/{*rest}", Deployer, FROM_PATH;
    DashboardRedirect: Get "/dashboard", Public, "dashboard list", Dashboard;
    DashboardIndex: Get "/dashboard/", Public, "dashboard list", Dashboard;
    DashboardSettings: Get "/dashboard/settings.json", Viewer, "dashboard inspect", Dashboard;
    DashboardAsset: Get "/dashboard/{*path}", Public, FROM_PATH, Dashboard;

    // Served by each manager for itself, or by the agent
    Metrics: Get "/metrics", ClusterViewer, "cluster metrics";
    PrometheusNodes: Get "/prometheus/nodes", ClusterViewer, "cluster prometheus nodes";
    PrometheusTasks: Get "/prometheus/tasks", ClusterViewer, "cluster prometheus tasks";
    Disk: Get DISK_PATH, Admin, "cluster backup", AuditAlways;
    SwarmLeave: Post "/swarm/leave", Admin, "cluster leave";
}
