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
	apiServer         = "kube-apiserver"
	controllerManager = "kube-controller-manager"
)

// Find returns the directory of kube-apiserver and kube-controller-manager: the one that Chosen names, or else the one
// that scripts/kubernetes-server.sh has filled.
func Find() (string, error) {
	if dir := os.Getenv(Chosen); dir != "" {
		if !hasPrograms(dir) {
			return "", fmt.Errorf("%s=%s lacks %s or %s", Chosen, dir, apiServer, controllerManager)
		}
		return filepath.Abs(dir)
	}
	own, _ := os.UserCacheDir() // without one nothing is found there
	for _, cache := range []string{"/var/cache", own} {
		if dir := cache + "/regent/kubernetes-" + version; hasPrograms(dir) {
			return dir, nil
		}
	}
	return "", fmt.Errorf("no %s: scripts/kubernetes-server.sh gets it, or set %s to its directory", apiServer, Chosen)
}

func hasPrograms(dir string) bool {
	_, err1 := exec.LookPath(dir + "/" + apiServer)
	_, err2 := exec.LookPath(dir + "/" + controllerManager)
	return err1 == nil && err2 == nil
}
