//go:build long

package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"go.yaml.in/yaml/v3"
)

const zoneLabel = "topology.kubernetes.io/zone"

// kubernetes stands in for a Kubernetes cluster with three zones.
type kubernetes struct {
	*deployment
	set       kubernetesObject  // the StatefulSet, as it was last applied
	secrets   map[string]string // the directory from which each was created
	rescue    *container        // the pod of kubernetes-rescue.yaml
	doomed    string            // a claim whose deletion waits for that of its pod
	lastFirst bool              // new pods join one by one, in descending order, so that their node IDs are swapped
}

func newKubernetes(s *site) *kubernetes {
	d := newDeployment(s, "kubernetes.yaml", "kubernetes-admin.yaml", "kubernetes-rescue.yaml")
	k := &kubernetes{deployment: d, secrets: map[string]string{}}
	k.engine = k.kubectl
	k.install("Kubernetes")
	return k
}

func TestKubernetes(t *testing.T) {
	inSite(t, func(s *site) {
		k := newKubernetes(s)
		pod := k.containers[0]
		if files := k.output(pod.exec("ls", "/etc/dmalloc/certs")); strings.Contains(files, "client") || strings.Contains(files, "ca.key") {
			t.Errorf("a node's pod must have only the nodes' keys, but has:\n%s", files)
		}
		k.resolve("dmalloc-http.default.svc", pod.on.ip)
		k.output(k.admin.exec("sh", "-c", `cd $DMALLOC_CERTS &&
			curl -fsS --cacert ca.crt --cert client.crt --key client.key https://dmalloc-http.default.svc:8000/readyz`))
		if status := k.shell("status; nodes"); !strings.Contains(status, "zone2") {
			t.Errorf("the nodes must know their zones:\n%s", status)
		}

		k.follow("Collect diagnostics")
		k.run("tar -tzf sysdump.tar.gz")
		k.exercise()
		k.follow("Replace a lost volume")
		k.named("dmalloc-1").on.awaitLog("new incarnation")
		k.followRenewal("Renew the pods' certificates")
		k.followUpdate("Update the pods")
		k.followRestore("Restore the pods")
		k.followSalvage("Salvage the pods", "Restore the pods")
	})
}

func TestKubernetesScaling(t *testing.T) {
	inSite(t, func(s *site) {
		k := newKubernetes(s)
		k.shell(storeSample)
		expectPods := func(want string) {
			t.Helper()
			nodes := k.shell("nodes")
			got := regexp.MustCompile(`dmalloc-\d\.\S*:7000`).FindAllString(nodes, -1) // in the order of their IDs
			if !k.lastFirst {
				slices.Sort(got)
			}
			if names := strings.ReplaceAll(strings.Join(got, " "), ".dmalloc.default.svc:7000", ""); names != want {
				t.Fatalf("the nodes must be %s:\n%s", want, nodes)
			}
			k.output(k.admin.exec("dmalloc", "status", "--wait", "90s"))
			expectSample(t, k.shell(readSample))
		}

		k.lastFirst = true
		k.follow("Add pods")
		expectPods("dmalloc-0 dmalloc-1 dmalloc-2 dmalloc-4 dmalloc-3")
		k.follow("Remove pods")
		expectPods("dmalloc-0 dmalloc-1 dmalloc-2")

		k.lastFirst = false
		k.follow("Add pods")
		expectPods("dmalloc-0 dmalloc-1 dmalloc-2 dmalloc-3 dmalloc-4")
	})
}

var createSecret = regexp.MustCompile(`^create secret generic (\S+) --from-file=(\S+)( --dry-run=client -o yaml)?$`)

// kubectl is the engine for Kubernetes.
func (k *kubernetes) kubectl(args []string) (script string) {
	line := strings.Join(args, " ")
	switch secret := createSecret.FindStringSubmatch(line); {
	case secret != nil && secret[3] != "": // in place of YAML, `replace` gets the arguments
		return "echo " + strings.TrimSuffix(line, secret[3])
	case line == "replace -f -":
		return "kubectl $(cat)"
	case secret != nil:
		k.setSecret(secret[1], filepath.Join(k.work, secret[2]))

	case line == "apply -f kubernetes.yaml":
		k.readStatefulSet()
		k.scale()
	case line == "apply -f kubernetes-admin.yaml":
		k.startAdmin()
	case line == "apply -f kubernetes-rescue.yaml":
		k.startRescue()
	case strings.HasPrefix(line, "wait pod/dmalloc-rescue --for=condition=Ready "): // startRescue has waited
	case strings.HasPrefix(line, "exec dmalloc-rescue -- "):
		return k.rescue.script(args[3:]...) + " </dev/null"
	case line == "delete -f kubernetes-rescue.yaml":
		k.down(syscall.SIGKILL, k.rescue)
	case line == "rollout status deploy/dmalloc-admin": // startAdmin has waited
	case strings.HasPrefix(line, fmt.Sprintf("wait statefulset/dmalloc --for=jsonpath={.status.readyReplicas}=%d ", len(k.containers))):
		k.awaitReady(k.containers...)

	case args[0] == "exec" && args[1] == "-i" && args[3] == "--":
		return k.named(args[2]).script(args[4:]...)
	case args[0] == "exec" && args[2] == "--":
		return k.named(args[1]).script(args[3:]...) + " </dev/null"

	case strings.HasPrefix(line, "delete pod "):
		i := slices.Index(k.containers, k.named(args[2]))
		k.down(syscall.SIGTERM, k.containers[i])
		if k.doomed == "data-"+args[2] {
			k.sh(`rm -r "$1"`, filepath.Join(k.work, k.doomed))
			k.doomed = ""
		}
		k.containers[i] = k.newNodePod(i)
		k.start(k.containers[i])
	case strings.HasPrefix(line, "delete statefulset dmalloc --cascade=foreground"):
		k.down(syscall.SIGTERM, k.containers...)
		k.containers = nil
	case strings.HasPrefix(line, "delete pvc --wait=false "):
		k.doomed = args[3]
	case strings.HasPrefix(line, "delete pvc "):
		for _, claim := range slices.DeleteFunc(args[2:], func(arg string) bool { return arg == "--ignore-not-found" }) {
			k.deleteClaim(claim)
		}
	default:
		k.t.Fatalf("the test does not implement kubectl %s", line)
	}
	return ""
}

// volume returns the directory of a pod's volume, which has the name that Kubernetes gives to a claim.
func (k *kubernetes) volume(name, pod string) string { return filepath.Join(k.work, name+"-"+pod) }

func (k *kubernetes) deleteClaim(claim string) {
	for _, c := range k.containers {
		if strings.HasSuffix(claim, c.name) {
			k.t.Fatalf("the claim %s must not be deleted while its pod exists", claim)
		}
	}
	k.sh(`rm -r "$1"`, filepath.Join(k.work, claim))
}

// setSecret creates or replaces a Secret. Like the kubelet, it also updates the volumes of running pods.
func (k *kubernetes) setSecret(name, dir string) {
	k.secrets[name] = dir
	for _, c := range k.containers {
		k.mountSecrets(c.name, k.set.Spec.Template.Spec)
	}
	if k.admin != nil {
		k.mountSecrets("dmalloc-admin", k.readObjects("kubernetes-admin.yaml")["Deployment dmalloc-admin"].Spec.Template.Spec)
	}
}

// mountSecrets writes a pod's Secrets with the owners and modes that the kubelet gives them, and swaps them in atomically.
func (k *kubernetes) mountSecrets(name string, pod kubernetesPod) {
	for _, v := range pod.Volumes {
		if v.Secret.Name == "" {
			continue
		}
		k.sh(`mkdir -p "$1"; cd "$1"
			new=$(mktemp -d ..XXXXXX); chmod 755 $new
			install -g $3 -m $4 "${2:?no such Secret}"/* $new
			ln -s $new ..next; mv -T ..next ..data; ln -sf ..data/* .`,
			k.volume(v.Name, name), k.secrets[v.Secret.Name], pod.Security.Group, fmt.Sprintf("%o", v.Secret.Mode))
	}
}

// scale starts and stops pods until there are as many as the StatefulSet asks for.
func (k *kubernetes) scale() {
	want := k.set.Spec.Replicas
	had := len(k.containers)
	for _, c := range k.containers[min(want, had):] {
		c.on.awaitLog("it was removed from the cluster") // the node then exits by itself
		<-c.on.exited
		c.on.connect(false)
		k.resolve(c.dns, "")
	}
	k.containers = k.containers[:min(want, had)]

	var added []*container
	for i := had; i < want; i++ {
		added = append(added, k.newNodePod(i))
	}
	k.containers = append(k.containers, added...)
	if !k.lastFirst {
		k.start(added...)
		return
	}
	for _, c := range slices.Backward(added) {
		k.up(c)
	}
}

// startAdmin starts the pod of kubernetes-admin.yaml. It must have a controller, or `kubectl drain` would refuse to evict it.
func (k *kubernetes) startAdmin() {
	admin, ok := k.readObjects("kubernetes-admin.yaml")["Deployment dmalloc-admin"]
	if !ok {
		k.t.Fatal("the admin pod must belong to a Deployment")
	}
	if k.admin != nil { // the test never changes the file, so the pod stays
		return
	}
	k.admin = k.newPod(admin.Metadata.Name, admin.Spec.Template.Spec, nil, "")
	k.admin.name = "deploy/" + admin.Metadata.Name
	k.admin.dns = admin.Metadata.Name
	k.admin.create()
}

func (k *kubernetes) startRescue() {
	var pod struct {
		Metadata struct{ Name string }
		Spec     kubernetesPod
	}
	k.check(yaml.Unmarshal(read(k.t, filepath.Join(k.work, "kubernetes-rescue.yaml")), &pod))
	k.rescue = k.newPod(pod.Metadata.Name, pod.Spec, nil, "")
	k.rescue.dns = pod.Metadata.Name
	k.rescue.create()
}

type kubernetesProbe struct {
	Get struct{ Port, Path string } `yaml:"httpGet"`
}

// kubernetesObject has the fields that the test uses, of all kinds of object.
type kubernetesObject struct {
	Kind     string
	Metadata struct{ Name string }
	Spec     struct {
		ClusterIP      string `yaml:"clusterIP"`
		PublishAll     bool   `yaml:"publishNotReadyAddresses"`
		MaxUnavailable int    `yaml:"maxUnavailable"`

		Service  string                `yaml:"serviceName"`
		Policy   string                `yaml:"podManagementPolicy"`
		Update   struct{ Type string } `yaml:"updateStrategy"`
		Replicas int
		Claims   []struct{ Metadata struct{ Name string } } `yaml:"volumeClaimTemplates"`
		Template struct{ Spec kubernetesPod }
	}
}

type kubernetesPod struct {
	Security struct {
		Group string `yaml:"fsGroup"`
	} `yaml:"securityContext"`
	Spread []struct {
		Key string `yaml:"topologyKey"`
	} `yaml:"topologySpreadConstraints"`
	Containers []struct {
		Command, Args []string
		WorkDir       string `yaml:"workingDir"`
		Ports         []struct {
			Name   string
			Number int `yaml:"containerPort"`
		}
		Lifecycle struct {
			PreStop struct{ Exec struct{ Command []string } } `yaml:"preStop"`
		}
		Env []struct {
			Name, Value string
			From        map[string]map[string]string `yaml:"valueFrom"`
		}
		Security  map[string]any  `yaml:"securityContext"`
		Startup   kubernetesProbe `yaml:"startupProbe"`
		Liveness  kubernetesProbe `yaml:"livenessProbe"`
		Readiness kubernetesProbe `yaml:"readinessProbe"`
		Mounts    []struct {
			Name string
			Path string `yaml:"mountPath"`
		} `yaml:"volumeMounts"`
	}
	Volumes []struct {
		Name      string
		Ephemeral any
		Claim     struct {
			Name string `yaml:"claimName"`
		} `yaml:"persistentVolumeClaim"`
		Secret struct {
			Name string `yaml:"secretName"`
			Mode int    `yaml:"defaultMode"`
		}
	}
}

// readObjects returns the objects of a file in the operator's directory, by their kind and name.
func (d *deployment) readObjects(file string) map[string]kubernetesObject {
	objects := map[string]kubernetesObject{}
	for documents := yaml.NewDecoder(bytes.NewReader(read(d.t, filepath.Join(d.work, file)))); ; {
		var o kubernetesObject
		err := documents.Decode(&o)
		if errors.Is(err, io.EOF) {
			return objects
		}
		d.check(err)
		objects[o.Kind+" "+o.Metadata.Name] = o
	}
}

// readStatefulSet reads and checks kubernetes.yaml.
func (k *kubernetes) readStatefulSet() {
	objects := k.readObjects("kubernetes.yaml")
	k.set = objects["StatefulSet dmalloc"]
	set := k.set.Spec
	service := objects["Service "+set.Service]
	if set.Policy != "Parallel" || service.Spec.ClusterIP != "None" || !service.Spec.PublishAll {
		k.t.Fatal("the pods must start together, and a headless service must publish them before they are ready")
	}
	if clients, ok := objects["Service dmalloc-http"]; !ok || clients.Spec.PublishAll {
		k.t.Error("clients need a service that routes only to ready pods")
	}
	if n := objects["PodDisruptionBudget dmalloc"].Spec.MaxUnavailable; n != 1 || set.Update.Type != "OnDelete" {
		k.t.Errorf("the disruption budget lets %d pods be unavailable, and updates are of the type %q", n, set.Update.Type)
	}

	pod := set.Template.Spec
	if len(pod.Spread) != 1 || pod.Spread[0].Key != zoneLabel {
		k.t.Errorf("the pods must be spread over zones, but have the constraints %v", pod.Spread)
	}
	if pod.Containers[0].Lifecycle.PreStop.Exec.Command == nil {
		k.t.Error("a pod must keep serving until the Service has dropped it, so it needs a preStop hook")
	}
}

// newNodePod defines the pod of the StatefulSet with the number i.
func (k *kubernetes) newNodePod(i int) *container {
	var claims []string
	for _, claim := range k.set.Spec.Claims {
		claims = append(claims, claim.Metadata.Name)
	}
	pod := k.set.Spec.Template.Spec
	c := k.newPod(fmt.Sprint(k.set.Metadata.Name, "-", i), pod, claims, fmt.Sprint("zone", i%3))
	c.dns = c.name + "." + k.set.Spec.Service + ".default.svc"

	spec := pod.Containers[0]
	ports := map[string]int{}
	for _, p := range spec.Ports {
		ports[p.Name] = p.Number
	}
	// The kubelet probes from outside the pod, in plain HTTP.
	httpGet := func(p kubernetesProbe) probe {
		return func(c *container) *exec.Cmd {
			return exec.Command("curl", "-fsS", "--noproxy", "*", "-m", "5", fmt.Sprint("http://", c.on.ip, ":", ports[p.Get.Port], p.Get.Path))
		}
	}
	c.alive = []probe{httpGet(spec.Startup), httpGet(spec.Liveness)}
	c.ready = httpGet(spec.Readiness)
	c.preStop = spec.Lifecycle.PreStop.Exec.Command
	return c
}

// newPod defines a pod, and creates the volumes that do not exist yet, with the owners and modes that the kubelet gives them.
func (k *kubernetes) newPod(name string, pod kubernetesPod, claims []string, zone string) *container {
	spec := pod.Containers[0]
	if spec.Args != nil || spec.Security["readOnlyRootFilesystem"] != true {
		k.t.Fatalf("the test does not implement the container %+v", spec)
	}
	c := &container{deployment: k.deployment, name: name, command: spec.Command, workDir: spec.WorkDir, group: pod.Security.Group}

	fields := map[string]string{"metadata.name": name, "metadata.namespace": "default", "metadata.labels['" + zoneLabel + "']": zone}
	var references []string
	for _, e := range spec.Env {
		value := strings.NewReplacer(references...).Replace(e.Value) + fields[e.From["fieldRef"]["fieldPath"]]
		c.env = append(c.env, e.Name+"="+value)
		references = append(references, "$("+e.Name+")", value)
	}

	k.mountSecrets(name, pod)
	existing := map[string]string{} // the claim of each volume that names one
	for _, v := range pod.Volumes {
		switch {
		case v.Ephemeral != nil:
			claims = append(claims, v.Name)
		case v.Claim.Name != "":
			existing[v.Name] = v.Claim.Name
		case v.Secret.Name == "":
			k.t.Fatalf("the volume %s must be a Secret or a claim; an emptyDir would block `kubectl drain`", v.Name)
		}
	}
	for _, m := range spec.Mounts {
		if claim, ok := existing[m.Name]; ok {
			c.mounts = append(c.mounts, [3]string{filepath.Join(k.work, claim), m.Path, "rw"})
			continue
		}

		source := k.volume(m.Name, name)
		access := "ro"
		if slices.Contains(claims, m.Name) {
			access = "rw"
			if _, err := os.Stat(source); err != nil {
				k.sh(`mkdir -p "$1/lost+found"; chgrp -R $2 "$1"; chmod 2775 "$1"; chmod 2770 "$1"/*`, source, c.group)
			}
		}
		c.mounts = append(c.mounts, [3]string{source, m.Path, access})
	}
	return c
}
