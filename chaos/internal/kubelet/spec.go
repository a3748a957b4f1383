package kubelet

import (
	"io/fs"
)

// podObject has the fields of a pod that are followed.
type podObject struct {
	Metadata metadata
	Spec     struct {
		NodeName, ServiceAccountName, RestartPolicy string
		EnableServiceLinks, ShareProcessNamespace   bool
		TerminationGracePeriodSeconds               int
		SecurityContext                             securityContext
		Volumes                                     []volume
		Containers, InitContainers                  []containerSpec
	}
}

type metadata struct {
	Name, Namespace, UID       string
	Labels, Annotations        map[string]string
	DeletionGracePeriodSeconds *int
}

type containerSpec struct {
	Name, Image, WorkingDir, RestartPolicy string
	Command, Args                          []string
	Env                                    []variable
	EnvFrom                                []struct {
		Prefix                  string
		ConfigMapRef, SecretRef *source
	}
	Ports []struct {
		Name          string
		ContainerPort int
	}
	VolumeMounts                                []mount
	StartupProbe, ReadinessProbe, LivenessProbe *probe
	Lifecycle                                   *struct{}
	SecurityContext                             securityContext
}

// securityContext has the fields of a pod's and of a container's.
type securityContext struct {
	RunAsUser, RunAsGroup  *int
	RunAsNonRoot           *bool
	FSGroup                int
	ReadOnlyRootFilesystem bool
}

type volume struct {
	Name                  string
	EmptyDir              *struct{}
	PersistentVolumeClaim *struct{ ClaimName string }
	Projected             *struct {
		Sources     []projection
		DefaultMode fs.FileMode
	}
	projection
}

// projection has at most one of its fields.
type projection struct {
	ConfigMap, Secret, DownwardAPI *source
	ServiceAccountToken            *struct{ Path string }
}

// source has the fields of all references to a Secret, a ConfigMap or the downward API.
type source struct {
	Name, SecretName, Key string
	Optional              bool
	DefaultMode           fs.FileMode
	Items                 []struct {
		Key, Path string
		Mode      *fs.FileMode
		FieldRef  struct{ FieldPath string }
	}
}

type mount struct {
	Name, MountPath, SubPath string
	ReadOnly                 bool
}

type variable struct {
	Name, Value string
	ValueFrom   *struct {
		FieldRef                      struct{ FieldPath string }
		SecretKeyRef, ConfigMapKeyRef *source
	}
}

type probe struct {
	HTTPGet, TCPSocket *struct {
		Scheme, Path string
		Port         any // a number or a name
	}
	Exec                                                                 *struct{ Command []string }
	InitialDelaySeconds, PeriodSeconds, TimeoutSeconds, FailureThreshold int
}
