//! What the operator waits for or warns of, in conditions, in `status.plan` and in the findings of
//! nodes.

/// New passwords or certificates are on their way to the nodes.
pub(crate) const ACCESS_CHANGING: &str = "AccessChanging";
/// A Secret or a rule that `spec.access` or `spec.tls` names is missing or invalid.
pub(crate) const ACCESS_INVALID: &str = "AccessInvalid";
/// A node does not follow `spec.access` and `spec.tls`.
pub(crate) const ACCESS_NOT_ENFORCED: &str = "AccessNotEnforced";
/// For a while the ring also accepts what applications had before a rotation.
pub(crate) const ACCESS_OVERLAP: &str = "AccessOverlap";
/// An object with passwords, users or certificates cannot be read.
pub(crate) const ACCESS_UNKNOWN: &str = "AccessUnknown";
/// The pods are in Istio's ambient mesh, whose traffic the ring's network policy blocks.
pub(crate) const AMBIENT_MESH: &str = "AmbientMesh";
/// An amount in the spec is so small that its unit is probably wrong.
pub(crate) const AMOUNT_TOO_SMALL: &str = "AmountTooSmall";
/// An annotation is misspelled or invalid, and has no effect.
pub(crate) const ANNOTATION_IGNORED: &str = "AnnotationIgnored";
/// A new home waits to hear that no other datacenter has data.
pub(crate) const AWAITING_DATACENTER: &str = "AwaitingDatacenter";
/// A following token has yet to resume, or to copy the home.
pub(crate) const AWAITING_HOME: &str = "AwaitingHome";
/// A backup is under way.
pub(crate) const BACKING_UP: &str = "BackingUp";
/// The Secret with the ring's CA is damaged, so no certificate can be issued.
pub(crate) const CA_UNREADABLE: &str = "CaUnreadable";
/// The certificate for clients lacks the host name that applications are given.
pub(crate) const CERTIFICATE_LACKS_NAME: &str = "CertificateLacksName";
/// The certificate that the ring has asked of cert-manager is not there yet.
pub(crate) const CERTIFICATE_PENDING: &str = "CertificatePending";
/// The Secrets with the ring's certificates cannot be read.
pub(crate) const CERTIFICATES_UNKNOWN: &str = "CertificatesUnknown";
/// A rack gets a changed pod only after a dry run, and after its start from hibernation.
pub(crate) const CHECKING_CHANGE: &str = "CheckingChange";
/// Changed images are tried in a pod of their own before any node gets them.
pub(crate) const CHECKING_IMAGES: &str = "CheckingImages";
/// The ring could grow to the size in its annotation `dynomite.io/check-size`.
pub(crate) const SIZE_FITS: &str = "SizeFits";
/// A change of size waits for its checks.
pub(crate) const CHECKING_SIZE: &str = "CheckingSize";
/// The clock of a node is more than a second off the clocks of its replicas.
pub(crate) const CLOCK_DIFFERS: &str = "ClockDiffers";
/// No replica of a token has all writes, so their keys are compared before a node copies or a rack goes.
pub(crate) const COMPARED_FIRST: &str = "ComparedFirst";
/// The kubelet cannot create a container.
pub(crate) const CONTAINER_NOT_CREATED: &str = "ContainerNotCreated";
/// The kubelet does not restart a container, and replacing the pod would be unsafe.
pub(crate) const CONTAINER_NOT_RESTARTED: &str = "ContainerNotRestarted";
/// A node lacks no write, and waits for a copy that makes the stores equal.
pub(crate) const COPY_PENDING: &str = "CopyPending";
/// A container keeps exiting.
pub(crate) const CRASH_LOOP: &str = "CrashLoop";
/// A following datacenter lags by 5 s or more, or copies the home.
pub(crate) const DATACENTER_BEHIND: &str = "DatacenterBehind";
/// A linked datacenter is not heard.
pub(crate) const DATACENTER_UNREACHABLE: &str = "DatacenterUnreachable";
/// `spec.home` would replace the data of this ring or of other datacenters, and waits for your consent.
/// Also a Warning Event, when a restore begins at a home.
pub(crate) const DATA_WOULD_BE_REPLACED: &str = "DataWouldBeReplaced";
/// `spec.home.detached` has closed the links, so the ring refuses writes.
pub(crate) const DETACHED: &str = "Detached";
/// The ring delivers its local writes, and then closes its links.
pub(crate) const DETACHING: &str = "Detaching";
/// A disruption budget refuses the eviction of a pod.
pub(crate) const DISRUPTION_BUDGET: &str = "DisruptionBudget";
/// A node rejected its new configuration and keeps the old one.
pub(crate) const DOCUMENT_REFUSED: &str = "DocumentRefused";
/// A store has rejected a write of its leader. The message names the release and the commands.
/// Also a Warning Event.
pub(crate) const EFFECT_REJECTED: &str = "EffectRejected";
/// An engine counts racks without data for its quorums, so writes may fail.
pub(crate) const EMPTY_RACKS_COUNT: &str = "EmptyRacksCount";
/// A field of the spec is invalid, and the ring runs without it. A wrong entry of `spec.pod` holds
/// back all changes of the pods.
pub(crate) const FIELD_LEFT_OUT: &str = "FieldLeftOut";
/// The store's image names no minor version, so a new pod may get another release than its
/// replicas.
pub(crate) const FLOATING_TAG: &str = "FloatingTag";
/// All pods have stopped, because `spec.hibernated` is set.
pub(crate) const HIBERNATED: &str = "Hibernated";
/// The pods save their data and stop, because `spec.hibernated` is set.
pub(crate) const HIBERNATING: &str = "Hibernating";
/// The ring keeps running despite `spec.hibernated`, because stopping now would lose data or work.
pub(crate) const HIBERNATION_WAITS: &str = "HibernationWaits";
/// The home lacks data that another datacenter may have. Promote that datacenter, or accept the loss.
pub(crate) const HOME_EMPTY: &str = "HomeEmpty";
/// `spec.home` waits for a node that is too old, silent or behind. Or it waits for a change of size, or for a copy of the home.
pub(crate) const HOME_HELD_BACK: &str = "HomeHeldBack";
/// `spec.home` differs from the home that is in force.
pub(crate) const HOME_SPEC_STALE: &str = "HomeSpecStale";
/// A following ring reaches no home with a majority, so all writes fail except local writes.
pub(crate) const HOME_UNREACHABLE: &str = "HomeUnreachable";
/// An image cannot be pulled.
pub(crate) const IMAGE_NOT_PULLED: &str = "ImageNotPulled";
/// A token refuses writes, because its pending local writes have reached `spec.home.journalSize`.
pub(crate) const JOURNAL_FULL: &str = "JournalFull";
/// Pending local writes take three quarters of a token's journal.
pub(crate) const JOURNAL_NEARLY_FULL: &str = "JournalNearlyFull";
/// Leaving one node per rack can break requests with several keys, and needs `spec.rescale.allowSeparateKeys`.
pub(crate) const KEYS_WOULD_SEPARATE: &str = "KeysWouldSeparate";
/// The ring's CA is renewed within 30 days, and linked datacenters then need its link Secret again.
pub(crate) const LINK_CA_DUE: &str = "LinkCaDue";
/// A node reaches no replica through the gateway of another datacenter. The message has the error.
pub(crate) const LINK_DOWN: &str = "LinkDown";
/// The gateway has no address yet, or the copy of another ring's link Secret is missing.
pub(crate) const LINK_PENDING: &str = "LinkPending";
/// A link Secret is damaged, or describes a ring that does not fit this ring.
pub(crate) const LINK_REFUSED: &str = "LinkRefused";
/// A node cannot execute local writes, or the home refuses them. The message has the cause.
pub(crate) const LOCAL_WRITES_BLOCKED: &str = "LocalWritesBlocked";
/// `spec.home.localWrites` waits for a node that is too old or silent.
pub(crate) const LOCAL_WRITES_HELD_BACK: &str = "LocalWritesHeldBack";
/// The home has not confirmed local writes for 5 s. Changes that could lose them wait.
pub(crate) const LOCAL_WRITES_PENDING: &str = "LocalWritesPending";
/// The Kubernetes node of a pod is down.
pub(crate) const MACHINE_DOWN: &str = "MachineDown";
/// A store keeps its memory, because its data does not fit into the new limit.
pub(crate) const MEMORY_IN_USE: &str = "MemoryInUse";
/// Each replica of a token lacks some writes. One replica takes them from the others, and then
/// serves.
pub(crate) const MERGING_REPLICAS: &str = "MergingReplicas";
/// A label or annotation of the spec is overridden by the operator or by Kubernetes.
pub(crate) const METADATA_IGNORED: &str = "MetadataIgnored";
/// A module has left `spec.store.modules`, but the stores keep it while keys may need it.
pub(crate) const MODULE_KEPT: &str = "ModuleKept";
/// No pod gets the modules of the spec, for example because the store's image lacks one.
pub(crate) const MODULE_REFUSED: &str = "ModuleRefused";
/// A range could not move, and stays with its owner. The message says why, and when it is tried again.
pub(crate) const MOVE_FAILED: &str = "MoveFailed";
/// An object of another owner has a name that the ring needs.
pub(crate) const NAME_TAKEN: &str = "NameTaken";
/// A node has a configuration from a newer spec than the operator has seen.
pub(crate) const NEWER_DOCUMENT: &str = "NewerDocument";
/// A node may not leave, because too few replicas of its token would stay.
pub(crate) const NO_HEADROOM: &str = "NoHeadroom";
/// No replica of a token is known to have complete data, and a person decides which data serves.
pub(crate) const NO_PROVEN_REPLICA: &str = "NoProvenReplica";
/// A node has missed or rejected writes that a replica has, and will copy them.
pub(crate) const NODE_BEHIND: &str = "NodeBehind";
/// A node does not hear another node, although its replicas do.
pub(crate) const NODE_CUT_OFF: &str = "NodeCutOff";
/// A node failed a step, and tries again.
pub(crate) const NODE_FAILED: &str = "NodeFailed";
/// A node was told to stay out of service.
pub(crate) const NODE_HELD: &str = "NodeHeld";
/// A node has not answered for minutes. In a backup or restore: the node does not report its work.
pub(crate) const NODE_SILENT: &str = "NodeSilent";
/// A pod is starting.
pub(crate) const NODE_STARTING: &str = "NodeStarting";
/// A node does not answer the operator.
pub(crate) const NODE_UNKNOWN: &str = "NodeUnknown";
/// A node could not be compared with its replicas.
pub(crate) const NOT_COMPARED: &str = "NotCompared";
/// A node may not leave until another node has all its data in whole files.
pub(crate) const NOT_ON_DISK: &str = "NotOnDisk";
/// A node may not leave, because no replica is known to hold its data.
pub(crate) const ONLY_COPY: &str = "OnlyCopy";
/// A node may not leave until another node has copied the writes that it missed.
pub(crate) const OTHER_NODE_BEHIND: &str = "OtherNodeBehind";
/// A node may not leave during a partition.
pub(crate) const OTHER_NODE_CUT_OFF: &str = "OtherNodeCutOff";
/// A node may not leave while another node is not ready.
pub(crate) const OTHER_NODE_DOWN: &str = "OtherNodeDown";
/// A node or a rack may not leave, because a node that is silent or down may have writes that would be lost.
pub(crate) const OTHER_NODE_UNKNOWN: &str = "OtherNodeUnknown";
/// Outdated pods keep running until a maintenance window opens.
pub(crate) const OUTSIDE_WINDOW: &str = "OutsideWindow";
/// The operator changes nothing, because `spec.paused` is set.
pub(crate) const PAUSED: &str = "Paused";
/// A node may not leave while a replica of its token copies data.
pub(crate) const PEER_WARMING_UP: &str = "PeerWarmingUp";
/// TLS between peers is not required yet, because some links still lack it.
pub(crate) const PEERS_IN_CLEAR: &str = "PeersInClear";
/// The spec has another hash or hash tag than the ring's data was placed with.
pub(crate) const PLACEMENT_MISMATCH: &str = "PlacementMismatch";
/// A `StatefulSet` cannot create its pods.
pub(crate) const POD_NOT_CREATED: &str = "PodNotCreated";
/// A Kubernetes node cannot start a pod.
pub(crate) const POD_NOT_STARTED: &str = "PodNotStarted";
/// Pods of a deleted cluster or of a removed rack are still terminating.
pub(crate) const PODS_LEAVING: &str = "PodsLeaving";
/// The ring does not serve until its `NetworkPolicy` exists.
pub(crate) const POLICY_MISSING: &str = "PolicyMissing";
/// An object of a deleted cluster of the same name is still being removed.
pub(crate) const PREVIOUS_OWNER: &str = "PreviousOwner";
/// Most replicas of a token run on one machine or in one zone.
pub(crate) const RACKS_TOGETHER: &str = "RacksTogether";
/// A remote datacenter does not answer at its `describe` URL.
pub(crate) const REMOTE_UNANSWERED: &str = "RemoteUnanswered";
/// The engines do not reach nodes of a remote datacenter, which miss writes meanwhile.
pub(crate) const REMOTE_UNREACHED: &str = "RemoteUnreached";
/// No node of a token serves, because a missing replica may have the freshest data.
pub(crate) const REPLICA_MISSING: &str = "ReplicaMissing";
/// A comparison found keys that differ between replicas.
pub(crate) const REPLICAS_DIFFER: &str = "ReplicasDiffer";
/// `spec.rescale.paused` holds a change of size.
pub(crate) const RESCALE_PAUSED: &str = "RescalePaused";
/// The ring cannot move keys: it is classical, is linked, or runs a foreign or old engine or sidecar.
pub(crate) const RESCALE_UNSUPPORTED: &str = "RescaleUnsupported";
/// The ring changes its size. The message says what it does, or waits for.
pub(crate) const RESCALING: &str = "Rescaling";
/// A running pod gets other resources.
pub(crate) const RESIZING: &str = "Resizing";
/// A setting takes effect only when the node restarts.
pub(crate) const RESTART_REQUIRED: &str = "RestartRequired";
/// A restore is under way.
pub(crate) const RESTORING: &str = "Restoring";
/// A `StatefulSet` has not taken over its newest spec yet.
pub(crate) const REVISION_PENDING: &str = "RevisionPending";
/// The token record of a rescaled ring is lost or outdated, and the nodes have not supplied the ring map.
pub(crate) const RING_MAP_UNKNOWN: &str = "RingMapUnknown";
/// The endpoint of a store for backups has a login or a query. Secrets belong in `credentialsSecret`.
pub(crate) const SECRET_IN_URL: &str = "SecretInUrl";
/// A new ring waits for its nodes before it begins to serve.
pub(crate) const SERVE_GATE: &str = "ServeGate";
/// A store setting is accepted, but does not have the effect that it names.
pub(crate) const SETTING_OVERRIDDEN: &str = "SettingOverridden";
/// The Service asks for two IP families, but pods of an earlier operator may accept only IPv4.
pub(crate) const SINGLE_STACK_PODS: &str = "SingleStackPods";
/// A change of size lacks memory, room on volumes, quota, or places for its pods.
pub(crate) const SIZE_DOES_NOT_FIT: &str = "SizeDoesNotFit";
/// A rack may not leave while engines count it for a quorum.
pub(crate) const STILL_COUNTED: &str = "StillCounted";
/// A new image failed its check, for example because its store cannot read the ring's data.
pub(crate) const STORE_IMAGE_REFUSED: &str = "StoreImageRefused";
/// A volume or a pod of the ring has the data of another kind of store.
pub(crate) const STORE_KIND_MISMATCH: &str = "StoreKindMismatch";
/// The image of a sidecar or an engine is too old for the ring's kind of store.
pub(crate) const STORE_KIND_UNSUPPORTED: &str = "StoreKindUnsupported";
/// A node's store cannot load the data of any replica.
pub(crate) const STORE_TOO_OLD: &str = "StoreTooOld";
/// The store's release is not tested. The message says what will not work. Also a Warning Event.
pub(crate) const STORE_UNTESTED: &str = "StoreUntested";
/// A datacenter's store is too old for the home's, or would be after a promotion or a change of
/// the image. Also a Warning Event.
pub(crate) const STORES_DIFFER: &str = "StoresDiffer";
/// A node keeps its pod, because the next pod would be refused or find no room.
pub(crate) const SUCCESSOR_REFUSED: &str = "SuccessorRefused";
/// The home moves to or from this ring.
pub(crate) const SWITCHING_OVER: &str = "SwitchingOver";
/// The recorded tokens contradict the spec or each other.
pub(crate) const TOKEN_MISMATCH: &str = "TokenMismatch";
/// The `ConfigMap` with the ring's tokens cannot be read.
pub(crate) const TOKEN_RECORD_UNREADABLE: &str = "TokenRecordUnreadable";
/// Two linked rings began with different homes. Promote the ring whose data is to stay.
pub(crate) const TWO_HOMES: &str = "TwoHomes";
/// No Kubernetes node takes a pod.
pub(crate) const UNSCHEDULABLE: &str = "Unschedulable";
/// Pods run as an earlier operator made them, until a person approves their restart.
pub(crate) const UPGRADE_AWAITS_APPROVAL: &str = "UpgradeAwaitsApproval";
/// A store is too old to follow its leader, and gets the new image in place of a copy.
pub(crate) const UPGRADED_FIRST: &str = "UpgradedFirst";
/// A volume has not reached its new size yet.
pub(crate) const VOLUME_GROWING: &str = "VolumeGrowing";
/// A volume claim gets no volume.
pub(crate) const VOLUME_NOT_BOUND: &str = "VolumeNotBound";
/// A node waits for its copy, because `spec.warmUp.maxParallel` nodes are copying.
pub(crate) const WARM_UP_QUEUED: &str = "WarmUpQueued";
/// A node looks for a donor, or copies its data.
pub(crate) const WARMING_UP: &str = "WarmingUp";
/// A maintenance window cannot be read, so it never opens.
pub(crate) const WINDOW_INVALID: &str = "WindowInvalid";
/// A node may not restart, because it has no replica and its data would not survive.
pub(crate) const WOULD_LOSE_DATA: &str = "WouldLoseData";
/// An engine of an earlier release has kept its own values of keys that both sides of a partition wrote.
pub(crate) const WRITES_CONFLICTED: &str = "WritesConflicted";
/// The zone of a rack has no Kubernetes nodes.
pub(crate) const ZONE_WITHOUT_NODES: &str = "ZoneWithoutNodes";
