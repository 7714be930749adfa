//! The kinds and the fields that are known to stay inside a namespace. What is not listed here does not pass.
//!
//! The rules form a tree that mirrors the objects. A [`Shape`] lists the known fields of one level, and gives
//! each a [`Rule`]: pass it, descend into it, reset it, remove it, or refuse the manifests. [`shape`] returns
//! the root for a kind.

use crate::platforms::kubernetes::objects::{list, text};
use serde_json::Value;

/// The fields of an object, or of each object in a list. Names are separated by spaces.
pub struct Shape {
    /// The fields that pass unchanged, with everything below them.
    pub passed: &'static str,
    pub rules: &'static [(&'static str, Rule)],
}

/// What happens to a field. Each text says what the field could do, and completes "it …".
#[derive(Clone, Copy)]
pub enum Rule {
    Pass,
    /// Its own fields have these rules.
    Within(&'static Shape),
    /// The cluster fills it in, so a copy gets a new one.
    Reset,
    /// It is removed, unless the function accepts its value. The system works without it.
    Remove(fn(&Value) -> bool, &'static str),
    /// The manifests are refused, unless the function accepts its value.
    Refuse(fn(&Value) -> bool, &'static str),
    /// It configures how a Service is exposed outside the cluster, and stays only if the Service stays
    /// exposed.
    OfExposure,
    Annotations,
}

use Rule::{Annotations, OfExposure, Pass, Refuse, Remove, Reset, Within};

impl Shape {
    /// Returns the rule for a field; `None` if the field is not known.
    pub fn rule(&self, field: &str) -> Option<Rule> {
        if let Some((_, rule)) = self.rules.iter().find(|(names, _)| is_among(field, names)) {
            return Some(*rule);
        }
        if is_among(field, self.passed) { Some(Pass) } else { None }
    }
}

/// Returns whether a word is one of these, which are separated by spaces.
pub fn is_among(word: &str, words: &str) -> bool {
    words.split_whitespace().any(|other| other == word)
}

/// Returns the fields of a kind beside its metadata; `None` if it is not known.
pub fn shape(group: &str, kind: &str) -> Option<&'static Shape> {
    Some(match (group, kind) {
        ("", "ConfigMap" | "Secret") => {
            &Shape { passed: "data binaryData stringData immutable type", rules: &[] }
        }
        ("", "ServiceAccount") => {
            &Shape { passed: "automountServiceAccountToken imagePullSecrets secrets", rules: &[] }
        }
        ("", "Service") => const { &Shape { passed: "", rules: &[("spec", Within(&SERVICE))] } },
        ("", "PersistentVolumeClaim") => &CLAIM,
        ("", "Pod") => &POD,
        ("", "ReplicationController")
        | ("apps", "Deployment" | "StatefulSet" | "DaemonSet" | "ReplicaSet") => {
            const { &Shape { passed: "", rules: &[("spec", Within(&WORKLOAD))] } }
        }
        ("batch", "Job") => &JOB,
        ("batch", "CronJob") => const { &Shape { passed: "", rules: &[("spec", Within(&SCHEDULE))] } },
        ("rbac.authorization.k8s.io", "Role" | "RoleBinding") => {
            &Shape { passed: "rules roleRef subjects", rules: &[] }
        }
        // These restrict or describe only the pods of their namespace, whatever their fields say.
        ("", "LimitRange" | "ResourceQuota")
        | ("policy", "PodDisruptionBudget")
        | ("networking.k8s.io", "NetworkPolicy")
        | ("coordination.k8s.io", "Lease") => &Shape { passed: "spec", rules: &[] },
        _ => return None,
    })
}

/// The fields that objects of all kinds have.
pub const COMMON: Shape =
    Shape { passed: "apiVersion kind", rules: &[("metadata", Within(&METADATA)), ("status", Reset)] };

const METADATA: Shape = Shape {
    passed: "name generateName namespace labels",
    rules: &[
        ("annotations", Annotations),
        ("uid resourceVersion generation creationTimestamp managedFields selfLink", Reset),
        ("deletionTimestamp deletionGracePeriodSeconds", Reset),
        ("ownerReferences", Remove(is_blank, "names an owner outside the copy")),
        ("finalizers", Remove(is_blank, "could keep the namespace from being deleted")),
    ],
};

const SERVICE: Shape = Shape {
    // `type` and `externalName` depend on other objects, so `Confiner` looks at them.
    passed: "selector type externalName sessionAffinity sessionAffinityConfig publishNotReadyAddresses ipFamilies \
             ipFamilyPolicy internalTrafficPolicy trafficDistribution",
    rules: &[
        ("ports", Within(&SERVICE_PORT)),
        ("clusterIP", Remove(|address| is_blank(address) || address == "None", "takes a fixed address")),
        ("clusterIPs", Reset),
        ("externalIPs loadBalancerIP", Remove(is_blank, "takes a fixed address")),
        ("healthCheckNodePort", Remove(is_blank, "takes a port of all machines")),
        (
            "loadBalancerClass loadBalancerSourceRanges allocateLoadBalancerNodePorts externalTrafficPolicy",
            OfExposure,
        ),
    ],
};

const SERVICE_PORT: Shape = Shape {
    passed: "name port targetPort protocol appProtocol",
    rules: &[("nodePort", Remove(is_blank, "takes a port of all machines"))],
};

const WORKLOAD: Shape = Shape {
    passed: "replicas selector strategy updateStrategy minReadySeconds revisionHistoryLimit progressDeadlineSeconds paused \
             serviceName podManagementPolicy persistentVolumeClaimRetentionPolicy ordinals",
    rules: &[("template", Within(&POD)), ("volumeClaimTemplates", Within(&CLAIM))],
};

const SCHEDULE: Shape = Shape {
    passed: "schedule timeZone concurrencyPolicy startingDeadlineSeconds suspend successfulJobsHistoryLimit \
             failedJobsHistoryLimit",
    rules: &[("jobTemplate", Within(&JOB))],
};

const JOB: Shape =
    Shape { passed: "", rules: &[("metadata", Within(&METADATA)), ("spec", Within(&JOB_SPEC))] };

const JOB_SPEC: Shape = Shape {
    passed: "parallelism completions completionMode activeDeadlineSeconds backoffLimit backoffLimitPerIndex maxFailedIndexes \
             podFailurePolicy podReplacementPolicy successPolicy selector manualSelector suspend ttlSecondsAfterFinished",
    rules: &[("template", Within(&POD))],
};

const POD: Shape =
    Shape { passed: "", rules: &[("metadata", Within(&METADATA)), ("spec", Within(&POD_SPEC))] };

const POD_SPEC: Shape = Shape {
    passed: "activeDeadlineSeconds automountServiceAccountToken dnsConfig dnsPolicy enableServiceLinks hostAliases hostUsers \
             hostname hostnameOverride imagePullSecrets nodeName nodeSelector os overhead readinessGates resources \
             restartPolicy runtimeClassName schedulingGates serviceAccount serviceAccountName setHostnameAsFQDN \
             shareProcessNamespace subdomain terminationGracePeriodSeconds tolerations topologySpreadConstraints",
    rules: &[
        ("containers initContainers", Within(&CONTAINER)),
        ("volumes", Within(&VOLUME)),
        ("securityContext", Within(&RIGHTS)),
        ("affinity", Within(&AFFINITY)),
        ("priorityClassName priority preemptionPolicy", Remove(is_blank, "could preempt other pods")),
        (
            "schedulerName",
            Remove(|name| is_blank(name) || name == "default-scheduler", "could preempt other pods"),
        ),
        ("hostNetwork hostPID hostIPC", Refuse(is_blank, "joins a namespace of its machine")),
    ],
};

const AFFINITY: Shape =
    Shape { passed: "nodeAffinity podAffinity", rules: &[("podAntiAffinity", Within(&ANTI_AFFINITY))] };

const ANTI_AFFINITY: Shape = Shape {
    passed: "",
    rules: &[
        ("requiredDuringSchedulingIgnoredDuringExecution", Within(&TERM)),
        (
            "preferredDuringSchedulingIgnoredDuringExecution",
            Within(&Shape { passed: "weight", rules: &[("podAffinityTerm", Within(&TERM))] }),
        ),
    ],
};

/// The scheduler also applies a term to the pods that it selects. An empty selector selects all namespaces.
const TERM: Shape = Shape {
    passed: "labelSelector topologyKey matchLabelKeys mismatchLabelKeys",
    rules: &[(
        "namespaces namespaceSelector",
        Remove(|_| false, "keeps the pods of other namespaces off machines"),
    )],
};

const CONTAINER: Shape = Shape {
    passed: "name image imagePullPolicy command args workingDir env envFrom resources resizePolicy restartPolicy \
             restartPolicyRules volumeMounts volumeDevices livenessProbe readinessProbe startupProbe lifecycle \
             terminationMessagePath terminationMessagePolicy stdin stdinOnce tty",
    rules: &[("ports", Within(&CONTAINER_PORT)), ("securityContext", Within(&RIGHTS))],
};

const CONTAINER_PORT: Shape = Shape {
    passed: "name containerPort protocol",
    rules: &[("hostPort hostIP", Remove(is_blank, "takes a port of its machine"))],
};

const LOOSENS: &str = "weakens the isolation from its machine";

/// The `securityContext` of a pod or a container.
const RIGHTS: Shape = Shape {
    passed: "runAsUser runAsGroup runAsNonRoot fsGroup fsGroupChangePolicy supplementalGroups supplementalGroupsPolicy \
             readOnlyRootFilesystem allowPrivilegeEscalation seLinuxChangePolicy sysctls",
    rules: &[
        ("privileged", Refuse(is_blank, "is root on its machine")),
        (
            "capabilities",
            Refuse(|value| adds_only(value, &[USUAL_CAPABILITIES, CAPABILITIES_IN_POD]), LOOSENS),
        ),
        ("procMount", Refuse(|mount| mount == "Default", LOOSENS)),
        ("seccompProfile appArmorProfile", Refuse(|profile| profile["type"] != "Unconfined", LOOSENS)),
        (
            "seLinuxOptions",
            Refuse(|options| ["type", "user", "role"].iter().all(|key| is_blank(&options[key])), LOOSENS),
        ),
    ],
};

/// The capabilities that the Pod Security Standard `baseline` permits.
pub const USUAL_CAPABILITIES: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE SETFCAP SETGID SETPCAP SETUID SYS_CHROOT";
/// Further ones that concern only the memory, the limits, the processes and the network of the pod.
const CAPABILITIES_IN_POD: &str = "IPC_LOCK SYS_RESOURCE SYS_PTRACE NET_ADMIN NET_RAW";

/// Returns whether the `capabilities` of a container add none but these.
pub fn adds_only(capabilities: &Value, permitted: &[&str]) -> bool {
    list(&capabilities["add"]).all(|added| permitted.iter().any(|names| is_among(text(added), names)))
}

const VOLUME: Shape = Shape {
    passed: "name emptyDir configMap secret projected downwardAPI image persistentVolumeClaim",
    rules: &[
        ("ephemeral", Within(&Shape { passed: "", rules: &[("volumeClaimTemplate", Within(&CLAIM))] })),
        // Sockets and devices can be written through a read-only mount.
        ("hostPath", Refuse(|_| false, "mounts files of its machine")),
        (
            "nfs csi cephfs glusterfs azureFile",
            Refuse(|volume| volume["readOnly"] == true, "writes to storage that exists already"),
        ),
    ],
};

const CLAIM: Shape = Shape {
    passed: "apiVersion kind",
    rules: &[("metadata", Within(&METADATA)), ("spec", Within(&CLAIM_SPEC)), ("status", Reset)],
};

const CLAIM_SPEC: Shape = Shape {
    passed: "accessModes resources volumeMode storageClassName volumeAttributesClassName dataSource",
    rules: &[
        ("volumeName", Refuse(is_blank, "takes an existing volume")),
        ("selector", Refuse(|_| false, "takes an existing volume")),
        ("dataSourceRef", Within(&Shape { passed: "apiGroup kind name", rules: &[] })),
    ],
};

/// The older way to name the StorageClass of a claim or a volume. It overrides the field.
pub const CLASS_ANNOTATION: &str = "volume.beta.kubernetes.io/storage-class";

/// Returns whether no controller acts outside the namespace because of this annotation. Controllers use a
/// domain as the prefix.
pub fn is_harmless_annotation(key: &str) -> bool {
    const KEYS: &str = "kubernetes.io/description kubernetes.io/change-cause kubernetes.io/service-account.name \
                        service.alpha.kubernetes.io/tolerate-unready-endpoints service.kubernetes.io/topology-mode \
                        controller.kubernetes.io/pod-deletion-cost cluster-autoscaler.kubernetes.io/safe-to-evict";
    const DOMAINS: &str =
        "helm.sh meta.helm.sh kubectl.kubernetes.io deployment.kubernetes.io app.kubernetes.io";

    let domain = key.split_once('/').map_or("", |(prefix, _)| prefix);
    !domain.contains('.') || is_among(domain, DOMAINS) || is_among(key, KEYS) || key == CLASS_ANNOTATION
}

/// Returns whether a value means the same as no value. Templates write many of these.
pub fn is_blank(value: &Value) -> bool {
    let is_empty = value.as_array().is_some_and(Vec::is_empty) || value.as_str() == Some("");
    value.is_null() || *value == false || *value == 0 || is_empty
}
