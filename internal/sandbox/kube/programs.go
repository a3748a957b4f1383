package kube

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// Chosen is the environment variable that names the directory of the binaries.
const Chosen = "REGENT_KUBERNETES"

const (
	version           = "1.34.3" // also in scripts/kubernetes-server.sh
	helmVersion       = "4.2.0"  // also there
	apiServer         = "kube-apiserver"
	controllerManager = "kube-controller-manager"
)

// Find returns the directory of kube-apiserver and kube-controller-manager: the one that Chosen names, or else the one
// that scripts/kubernetes-server.sh has filled.
func Find() (string, error) {
	return find(Chosen, "kubernetes-"+version, "scripts/kubernetes-server.sh", apiServer, controllerManager)
}

// FindClients is Find for helm and kubectl.
func FindClients() (string, error) {
	return find(Chosen+"_CLIENTS", "helm-"+helmVersion+"-kubectl-"+version, "`scripts/kubernetes-server.sh clients`", "helm", "kubectl")
}

func find(variable, cached, script, first, second string) (string, error) {
	hasPrograms := func(dir string) bool {
		_, err1 := exec.LookPath(dir + "/" + first)
		_, err2 := exec.LookPath(dir + "/" + second)
		return err1 == nil && err2 == nil
	}
	if dir := os.Getenv(variable); dir != "" {
		if !hasPrograms(dir) {
			return "", fmt.Errorf("%s=%s lacks %s or %s", variable, dir, first, second)
		}
		return filepath.Abs(dir)
	}
	own, _ := os.UserCacheDir() // without one nothing is found there
	for _, cache := range []string{"/var/cache", own} {
		if dir := cache + "/regent/" + cached; hasPrograms(dir) {
			return dir, nil
		}
	}
	return "", fmt.Errorf("no %s: %s gets it, or set %s to its directory", first, script, variable)
}
