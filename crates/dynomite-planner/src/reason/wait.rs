//! Lists the reasons for which the operator waits or warns. They appear in conditions, in
//! `status.plan`, and among the problems (findings) that the status lists for each node.

/// New passwords or certificates are being rolled out to the nodes.
pub(crate) const ACCESS_CHANGING: &str = "AccessChanging";
/// A Secret or an ACL rule that `spec.access` or `spec.tls` refers to is missing or invalid.
pub(crate) const ACCESS_INVALID: &str = "AccessInvalid";
/// A node does not enforce `spec.access` and `spec.tls`. The message says why.
pub(crate) const ACCESS_NOT_ENFORCED: &str = "AccessNotEnforced";
/// A password or certificate is being rotated. During the overlap period, the ring accepts both the
/// old and the new one.
pub(crate) const ACCESS_OVERLAP: &str = "AccessOverlap";
/// The ring serves nothing, because no default for its password and TLS is safe. Add the fields that
/// the message names.
pub(crate) const ACCESS_UNDECIDED: &str = "AccessUndecided";
/// The operator cannot read a Secret or `ConfigMap` with passwords, users or certificates.
pub(crate) const ACCESS_UNKNOWN: &str = "AccessUnknown";
/// The pods are in Istio's ambient mesh, whose traffic the ring's network policy blocks.
pub(crate) const AMBIENT_MESH: &str = "AmbientMesh";
/// An amount in the spec is so small that its unit is probably wrong.
pub(crate) const AMOUNT_TOO_SMALL: &str = "AmountTooSmall";
/// An annotation is misspelled or invalid, and has no effect.
pub(crate) const ANNOTATION_IGNORED: &str = "AnnotationIgnored";
/// A new home datacenter waits to start until it has confirmed that no other datacenter has data.
pub(crate) const AWAITING_DATACENTER: &str = "AwaitingDatacenter";
/// A token in a follower datacenter still has to catch up with the home, or to copy it.
pub(crate) const AWAITING_HOME: &str = "AwaitingHome";
/// A backup is running.
pub(crate) const BACKING_UP: &str = "BackingUp";
/// The Secret with the ring's CA is corrupt, so no certificate can be issued.
pub(crate) const CA_UNREADABLE: &str = "CaUnreadable";
/// The ring's certificate for clients does not include the host name that applications connect to.
pub(crate) const CERTIFICATE_LACKS_NAME: &str = "CertificateLacksName";
/// cert-manager has not issued the ring's certificate yet.
pub(crate) const CERTIFICATE_PENDING: &str = "CertificatePending";
/// The Secrets with the ring's certificates cannot be read.
pub(crate) const CERTIFICATES_UNKNOWN: &str = "CertificatesUnknown";
/// A rack's changed pod template is not applied yet. It waits for a dry run, or until the rack has
/// started after hibernation.
pub(crate) const CHECKING_CHANGE: &str = "CheckingChange";
/// Changed images are being tested in a separate pod before any node gets them.
pub(crate) const CHECKING_IMAGES: &str = "CheckingImages";
/// The size in the annotation `dynomite.io/check-size` has passed its checks: the ring could grow
/// to that size.
pub(crate) const SIZE_FITS: &str = "SizeFits";
/// A rescale waits for the checks that the ring fits at its new size.
pub(crate) const CHECKING_SIZE: &str = "CheckingSize";
/// Clock skew: a node's clock differs from its replicas' clocks by more than a second.
pub(crate) const CLOCK_DIFFERS: &str = "ClockDiffers";
/// No replica of a token has all writes. So the replicas' keys are compared and repaired first,
/// before a node copies a replica or a rack is removed.
pub(crate) const COMPARED_FIRST: &str = "ComparedFirst";
/// The kubelet cannot create a container.
pub(crate) const CONTAINER_NOT_CREATED: &str = "ContainerNotCreated";
/// The kubelet does not restart a container, and replacing the pod would be unsafe.
pub(crate) const CONTAINER_NOT_RESTARTED: &str = "ContainerNotRestarted";
/// A node has missed no write, but waits for a routine full copy that makes its store identical to
/// its replicas' stores.
pub(crate) const COPY_PENDING: &str = "CopyPending";
/// A container keeps exiting.
pub(crate) const CRASH_LOOP: &str = "CrashLoop";
/// A follower datacenter lags behind the home by 5 s or more, or is copying the home.
pub(crate) const DATACENTER_BEHIND: &str = "DatacenterBehind";
/// A linked datacenter is unreachable.
pub(crate) const DATACENTER_UNREACHABLE: &str = "DatacenterUnreachable";
/// `spec.home` would replace the data of this ring or of other datacenters, and waits for your
/// consent. This is also a Warning Event when a restore begins in a home datacenter.
pub(crate) const DATA_WOULD_BE_REPLACED: &str = "DataWouldBeReplaced";
/// `spec.home.detached` has closed the connections to the home datacenter, so the ring refuses
/// writes.
pub(crate) const DETACHED: &str = "Detached";
/// The ring is detaching from its home datacenter. It first delivers the writes that it has
/// acknowledged locally, and then closes its connections to the home.
pub(crate) const DETACHING: &str = "Detaching";
/// A PodDisruptionBudget refuses the eviction of a pod.
pub(crate) const DISRUPTION_BUDGET: &str = "DisruptionBudget";
/// A node rejected its new configuration and keeps the old one.
pub(crate) const DOCUMENT_REFUSED: &str = "DocumentRefused";
/// A follower's store has rejected a write that its leader replicated. The message names the
/// store's release and the commands. This is also a Warning Event.
pub(crate) const EFFECT_REJECTED: &str = "EffectRejected";
/// An engine counts racks without data for its quorums, so writes may fail.
pub(crate) const EMPTY_RACKS_COUNT: &str = "EmptyRacksCount";
/// A field of the spec is invalid, and the ring ignores it. An invalid entry in `spec.pod` blocks
/// all changes to the pods.
pub(crate) const FIELD_LEFT_OUT: &str = "FieldLeftOut";
/// The store's image tag has no minor version, so a new pod may get a different release from its
/// replicas.
pub(crate) const FLOATING_TAG: &str = "FloatingTag";
/// All pods have stopped, because `spec.hibernated` is set.
pub(crate) const HIBERNATED: &str = "Hibernated";
/// The pods save their data and stop, because `spec.hibernated` is set.
pub(crate) const HIBERNATING: &str = "Hibernating";
/// The ring keeps running despite `spec.hibernated`, because stopping now would lose data or work.
pub(crate) const HIBERNATION_WAITS: &str = "HibernationWaits";
/// The home datacenter has lost or never had data that another datacenter may have. Promote that
/// datacenter, or accept the loss.
pub(crate) const HOME_EMPTY: &str = "HomeEmpty";
/// `spec.home` has not taken effect yet. It waits for a node that is too old, unreachable or
/// behind, for the end of a rescale, or for a copy of the home.
pub(crate) const HOME_HELD_BACK: &str = "HomeHeldBack";
/// A ring that was linked to other datacenters was created again without `spec.home`. It does not
/// start until its spec names a home, because it would be a second primary.
pub(crate) const HOME_MISSING: &str = "HomeMissing";
/// `spec.home` is outdated: it differs from the actual home in `status.home`.
pub(crate) const HOME_SPEC_STALE: &str = "HomeSpecStale";
/// A follower ring cannot reach a home that has a quorum. All writes fail, except those that the
/// ring may acknowledge itself (`spec.home.localWrites`).
pub(crate) const HOME_UNREACHABLE: &str = "HomeUnreachable";
/// An image cannot be pulled.
pub(crate) const IMAGE_NOT_PULLED: &str = "ImageNotPulled";
/// A token refuses writes, because its queue of locally acknowledged writes for the home has
/// reached `spec.home.journalSize`.
pub(crate) const JOURNAL_FULL: &str = "JournalFull";
/// Locally acknowledged writes that wait for the home fill at least three quarters of a token's
/// queue (`spec.home.journalSize`).
pub(crate) const JOURNAL_NEARLY_FULL: &str = "JournalNearlyFull";
/// Growing beyond one node per rack spreads the keys over several nodes, which can break multi-key
/// requests. Set `spec.rescale.allowSeparateKeys` to continue.
pub(crate) const KEYS_WOULD_SEPARATE: &str = "KeysWouldSeparate";
/// The ring's CA will be renewed within 30 days. Afterwards, copy the ring's link Secret (its
/// address and CA) to the linked datacenters again.
pub(crate) const LINK_CA_DUE: &str = "LinkCaDue";
/// A node cannot reach any replica through the gateway Service of another datacenter. The message
/// has the error.
pub(crate) const LINK_DOWN: &str = "LinkDown";
/// The link to another datacenter is not set up yet. The gateway Service has no address, or the
/// copy of the other ring's link Secret is missing.
pub(crate) const LINK_PENDING: &str = "LinkPending";
/// The Secret that links this ring to another datacenter is corrupt, or describes a ring that is
/// not compatible with this ring.
pub(crate) const LINK_REFUSED: &str = "LinkRefused";
/// A node of a follower datacenter cannot execute writes locally (`spec.home.localWrites`), or the
/// home refuses those writes. The message has the cause.
pub(crate) const LOCAL_WRITES_BLOCKED: &str = "LocalWritesBlocked";
/// `spec.home.localWrites` has not taken effect, because a node is too old or unreachable.
pub(crate) const LOCAL_WRITES_HELD_BACK: &str = "LocalWritesHeldBack";
/// Writes that this follower datacenter has acknowledged locally have been waiting for the home's
/// confirmation for 5 s or more. The operator postpones changes that could lose them.
pub(crate) const LOCAL_WRITES_PENDING: &str = "LocalWritesPending";
/// The Kubernetes node of a pod is down.
pub(crate) const MACHINE_DOWN: &str = "MachineDown";
/// A store keeps its current memory limit, because its data does not fit into the new limit.
pub(crate) const MEMORY_IN_USE: &str = "MemoryInUse";
/// Each replica of a token has missed some writes. One replica fetches its missing writes from the
/// others, and then serves.
pub(crate) const MERGING_REPLICAS: &str = "MergingReplicas";
/// A label or annotation of the spec is overridden by the operator or by Kubernetes.
pub(crate) const METADATA_IGNORED: &str = "MetadataIgnored";
/// A module was removed from `spec.store.modules`, but the stores keep it loaded while keys may
/// need it.
pub(crate) const MODULE_KEPT: &str = "ModuleKept";
/// The modules in the spec are not rolled out, for example because the store's image does not
/// contain one of them.
pub(crate) const MODULE_REFUSED: &str = "ModuleRefused";
/// A rescale failed to migrate a key range, which stays with its current owner. The message says
/// why, and when the migration is retried.
pub(crate) const MOVE_FAILED: &str = "MoveFailed";
/// An object of another owner has a name that the ring needs.
pub(crate) const NAME_TAKEN: &str = "NameTaken";
/// A node has a configuration from a newer spec than the operator has seen. The operator waits
/// until its own view is up to date.
pub(crate) const NEWER_DOCUMENT: &str = "NewerDocument";
/// A node cannot be taken down, because too few ready replicas of its token would remain for the
/// consistency level.
pub(crate) const NO_HEADROOM: &str = "NoHeadroom";
/// No replica of a token is known to have complete data. You must decide which replica's data
/// serves.
pub(crate) const NO_PROVEN_REPLICA: &str = "NoProvenReplica";
/// A node has missed or rejected writes that a replica has, and will copy them.
pub(crate) const NODE_BEHIND: &str = "NodeBehind";
/// Network partition: a node is disconnected from another node that its replicas can reach, or is
/// not in sync with its leader.
pub(crate) const NODE_CUT_OFF: &str = "NodeCutOff";
/// A node has failed at some task, such as its warm-up, and retries.
pub(crate) const NODE_FAILED: &str = "NodeFailed";
/// A node was told to stay out of service.
pub(crate) const NODE_HELD: &str = "NodeHeld";
/// A node has been unreachable for minutes. In a backup or restore: the node does not report its
/// progress.
pub(crate) const NODE_SILENT: &str = "NodeSilent";
/// A pod is starting.
pub(crate) const NODE_STARTING: &str = "NodeStarting";
/// A node is unreachable: it does not answer the operator.
pub(crate) const NODE_UNKNOWN: &str = "NodeUnknown";
/// The comparison of a node's keys with its replicas failed, and is retried.
pub(crate) const NOT_COMPARED: &str = "NotCompared";
/// A node cannot be taken down until another node has all its data in intact files on disk.
pub(crate) const NOT_ON_DISK: &str = "NotOnDisk";
/// A node cannot be taken down, because no other replica is known to have its data.
pub(crate) const ONLY_COPY: &str = "OnlyCopy";
/// A node cannot be taken down until another node, which has missed writes, has caught up.
pub(crate) const OTHER_NODE_BEHIND: &str = "OtherNodeBehind";
/// A node cannot be taken down during a network partition.
pub(crate) const OTHER_NODE_CUT_OFF: &str = "OtherNodeCutOff";
/// A node cannot be taken down while another node is not ready.
pub(crate) const OTHER_NODE_DOWN: &str = "OtherNodeDown";
/// A node or a rack cannot be taken down, because a node that is unreachable or down may have
/// writes that would be lost.
pub(crate) const OTHER_NODE_UNKNOWN: &str = "OtherNodeUnknown";
/// Outdated pods keep running until a maintenance window opens.
pub(crate) const OUTSIDE_WINDOW: &str = "OutsideWindow";
/// The operator changes nothing, because `spec.paused` is set.
pub(crate) const PAUSED: &str = "Paused";
/// A node cannot be taken down while a replica of its token is warming up.
pub(crate) const PEER_WARMING_UP: &str = "PeerWarmingUp";
/// TLS between peers is not enforced yet, because some peer connections still use plaintext.
pub(crate) const PEERS_IN_CLEAR: &str = "PeersInClear";
/// The spec's hash function or hash tag differs from the one with which the ring's keys were
/// stored, so those keys would not be found.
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
/// A majority of a token's replicas run on one machine or in one zone, which is a single point of
/// failure.
pub(crate) const RACKS_TOGETHER: &str = "RacksTogether";
/// A remote datacenter does not answer at its `describe` URL, which lists its nodes.
pub(crate) const REMOTE_UNANSWERED: &str = "RemoteUnanswered";
/// The engines cannot reach nodes of a remote datacenter. Those nodes miss all writes in the
/// meantime.
pub(crate) const REMOTE_UNREACHED: &str = "RemoteUnreached";
/// No node of a token can serve yet. The token waits for a missing replica that may have the
/// freshest data.
pub(crate) const REPLICA_MISSING: &str = "ReplicaMissing";
/// A comparison found keys that differ between replicas.
pub(crate) const REPLICAS_DIFFER: &str = "ReplicasDiffer";
/// A rescale is paused by `spec.rescale.paused`.
pub(crate) const RESCALE_PAUSED: &str = "RescalePaused";
/// The ring cannot be rescaled: it uses classical (leaderless) replication, is linked to another
/// datacenter, or runs an old or third-party engine or sidecar.
pub(crate) const RESCALE_UNSUPPORTED: &str = "RescaleUnsupported";
/// The ring is being rescaled. The message says what the rescale is doing or waiting for.
pub(crate) const RESCALING: &str = "Rescaling";
/// The CPU or memory of a running pod is being changed in place.
pub(crate) const RESIZING: &str = "Resizing";
/// A setting takes effect only when the node restarts.
pub(crate) const RESTART_REQUIRED: &str = "RestartRequired";
/// A restore is running.
pub(crate) const RESTORING: &str = "Restoring";
/// The `StatefulSet` controller has not yet processed a rack's latest spec.
pub(crate) const REVISION_PENDING: &str = "RevisionPending";
/// The `ConfigMap` with the tokens of a rescaled ring is lost or outdated. The operator cannot
/// rebuild it until enough nodes have reported which key ranges they own.
pub(crate) const RING_MAP_UNKNOWN: &str = "RingMapUnknown";
/// The endpoint URL of a backup store contains credentials or a query string. Put secrets into
/// `credentialsSecret` instead.
pub(crate) const SECRET_IN_URL: &str = "SecretInUrl";
/// A new ring waits until all its nodes are ready before it starts serving.
pub(crate) const SERVE_GATE: &str = "ServeGate";
/// A store setting is accepted, but does not have its usual effect in a ring. The message explains
/// why.
pub(crate) const SETTING_OVERRIDDEN: &str = "SettingOverridden";
/// The Service asks for two IP families, but pods of an older release may accept only IPv4.
pub(crate) const SINGLE_STACK_PODS: &str = "SingleStackPods";
/// A rescale cannot proceed for lack of memory, free space on volumes, quota, or Kubernetes nodes
/// for its pods.
pub(crate) const SIZE_DOES_NOT_FIT: &str = "SizeDoesNotFit";
/// A rack cannot be removed while engines still count it for quorums.
pub(crate) const STILL_COUNTED: &str = "StillCounted";
/// A new image failed its check, for example because its store cannot read the ring's data.
pub(crate) const STORE_IMAGE_REFUSED: &str = "StoreImageRefused";
/// A volume or a pod of the ring has the data of another kind of store.
pub(crate) const STORE_KIND_MISMATCH: &str = "StoreKindMismatch";
/// The image of a sidecar or an engine is too old for the ring's kind of store.
pub(crate) const STORE_KIND_UNSUPPORTED: &str = "StoreKindUnsupported";
/// A node's store is too old to load the data of any replica.
pub(crate) const STORE_TOO_OLD: &str = "StoreTooOld";
/// This release of the store is untested with this operator. The message says what will not work.
/// This is also a Warning Event.
pub(crate) const STORE_UNTESTED: &str = "StoreUntested";
/// A follower datacenter's store is too old to replicate the home's store, or would be too old
/// after a promotion or an image change. This is also a Warning Event.
pub(crate) const STORES_DIFFER: &str = "StoresDiffer";
/// A node's pod is not replaced, because the new pod would be rejected or could not be scheduled.
pub(crate) const SUCCESSOR_REFUSED: &str = "SuccessorRefused";
/// A switchover is moving the home role to or from this ring.
pub(crate) const SWITCHING_OVER: &str = "SwitchingOver";
/// The recorded tokens contradict the spec or each other.
pub(crate) const TOKEN_MISMATCH: &str = "TokenMismatch";
/// The `ConfigMap` with the ring's tokens cannot be read.
pub(crate) const TOKEN_RECORD_UNREADABLE: &str = "TokenRecordUnreadable";
/// Two linked rings began with different homes, and exchange no writes. Promote the ring whose data
/// you want to keep.
pub(crate) const TWO_HOMES: &str = "TwoHomes";
/// A pod cannot be scheduled on any Kubernetes node.
pub(crate) const UNSCHEDULABLE: &str = "Unschedulable";
/// The operator was upgraded, but the pods still run as the older release created them. They are
/// restarted only when you approve it with the command in the message.
pub(crate) const UPGRADE_AWAITS_APPROVAL: &str = "UpgradeAwaitsApproval";
/// A node's store is too old to replicate its leader. A full copy would not help, so this pod gets
/// the new image before the others.
pub(crate) const UPGRADED_FIRST: &str = "UpgradedFirst";
/// A volume has not reached its new size yet.
pub(crate) const VOLUME_GROWING: &str = "VolumeGrowing";
/// A `PersistentVolumeClaim` is not bound to a volume.
pub(crate) const VOLUME_NOT_BOUND: &str = "VolumeNotBound";
/// A node's warm-up is queued, because `spec.warmUp.maxParallel` nodes are already copying.
pub(crate) const WARM_UP_QUEUED: &str = "WarmUpQueued";
/// A node is warming up: it looks for a donor, or copies the donor's data.
pub(crate) const WARMING_UP: &str = "WarmingUp";
/// A maintenance window is invalid, so it never opens.
pub(crate) const WINDOW_INVALID: &str = "WindowInvalid";
/// A node may not restart, because it has no replica and its data would not survive.
pub(crate) const WOULD_LOSE_DATA: &str = "WouldLoseData";
/// Both sides of a network partition wrote the same keys at `DC_ONE`, and an engine of an older
/// release has kept its own values.
pub(crate) const WRITES_CONFLICTED: &str = "WritesConflicted";
/// The zone of a rack has no Kubernetes nodes.
pub(crate) const ZONE_WITHOUT_NODES: &str = "ZoneWithoutNodes";
