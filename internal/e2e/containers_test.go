//go:build long

package e2e

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"
)

const containerFiles = "../../docs/containers/"

// containerImage is the last stage of the Containerfile.
type containerImage struct {
	program         string   // where the built program is copied to
	run             []string // RUN instructions, except those that install packages
	uid, gid        string
	env             []string
	entrypoint, cmd []string
}

func readContainerfile(s *site) (image containerImage) {
	for line := range strings.Lines(string(read(s.t, containerFiles+"Containerfile"))) {
		instruction, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch words := strings.Fields(rest); instruction {
		case "", "#", "WORKDIR", "EXPOSE":
		case "FROM":
			image = containerImage{}
		case "RUN":
			if words[0] != "apt-get" {
				image.run = append(image.run, rest)
			}
		case "COPY":
			image.program = words[len(words)-1]
		case "USER":
			image.uid, image.gid, _ = strings.Cut(rest, ":")
		case "ENV":
			image.env = append(image.env, words...)
		case "ENTRYPOINT":
			s.check(json.Unmarshal([]byte(rest), &image.entrypoint))
		case "CMD":
			s.check(json.Unmarshal([]byte(rest), &image.cmd))
		default:
			s.t.Fatalf("the test does not implement the instruction %s", instruction)
		}
	}
	return image
}

// container is a Compose service or a Kubernetes pod.
type container struct {
	name, dns   string
	command     []string // replaces the image's; it is then not a node
	env         []string
	group       string      // supplementary; "" for none
	mounts      [][3]string // source, target, and ro or rw
	alive       [][]string  // probes that must pass without peers
	ready       []string
	*deployment // set by up
	on          *server
	pid         int // of its PID 1, as the test sees it
}

// deployment stands in for a container engine.
type deployment struct {
	*site
	image      containerImage
	work       string       // the operator's directory
	containers []*container // the nodes
	admin      *container   // has the admin certificate; it may be one of the nodes
}

func newDeployment(s *site) *deployment {
	if _, err := exec.LookPath("curl"); err != nil {
		s.t.Skip("curl is not installed")
	}
	d := &deployment{site: s, image: readContainerfile(s), work: filepath.Join(s.dir, "work")}
	s.check(os.Mkdir(d.work, 0o755))
	return d
}

// newRoot creates a file system from the image, under a random host name and with a new address.
func (d *deployment) newRoot() *server {
	v := d.newServer(strings.ToLower(rand.Text()[:12]))
	v.install(d.image.program)
	for _, script := range d.image.run {
		d.output(v.command("sh", "-c", script))
	}
	return v
}

// confined returns the words that run a command in the container's root directory, with its user and environment.
func (c *container) confined() []string {
	groups := "--clear-groups"
	if c.group != "" {
		groups = "--groups=" + c.group
	}
	return slices.Concat([]string{"chroot", c.on.root, "setpriv", "--reuid", c.image.uid, "--regid", c.image.gid, groups, "--no-new-privs", "--bounding-set=-all",
		"env", "-i", serverPath, "HOME=/", "HOSTNAME=" + c.on.name}, c.image.env, c.env)
}

// create starts a new container. Its name does not resolve yet.
func (c *container) create() {
	c.resolve(c.dns, "")
	c.on = c.newRoot()
	script := fmt.Sprintf("mount -t proc proc %q\n", c.on.path("/proc"))
	for _, m := range c.mounts {
		script += fmt.Sprintf("mkdir -p -m 755 %q %q; mount --bind -o %s %q %[2]q\n", filepath.Dir(c.on.path(m[1])), c.on.path(m[1]), m[2], m[0])
	}
	script += fmt.Sprintf(`mount -o remount,bind,ro %q; exec "$@"`, c.on.root)
	command := c.command
	if command == nil {
		command = slices.Concat(c.image.entrypoint, c.image.cmd)
	}
	c.on.start(commandOf(c.on.enter(), []string{"unshare", "--pid", "--fork", "--mount", "sh", "-ec", script, "sh"}, c.confined(), command))
	c.await("the process of "+c.name, func() (err error) {
		children := read(c.t, fmt.Sprintf("/proc/%d/task/%[1]d/children", c.on.daemon.Process.Pid))
		c.pid, err = strconv.Atoi(strings.TrimSpace(string(children)))
		return err
	})
}

// exec returns a command that runs inside the container.
func (c *container) exec(args ...string) *exec.Cmd {
	return commandOf([]string{"nsenter", "--target", strconv.Itoa(c.pid), "--net", "--uts", "--pid", "--mount"}, c.confined(), args)
}

// up creates containers, publishes each name once its node is alive, and waits until all are ready.
func (d *deployment) up(containers ...*container) {
	begin := time.Now()
	for _, c := range containers {
		c.deployment = d
		c.create()
	}
	for _, c := range containers {
		for _, probe := range c.alive {
			d.await(c.name+" to be alive", func() error { return succeeds(c.exec(probe...)) })
		}
		d.resolve(c.dns, c.on.ip)
	}
	for _, c := range containers {
		d.await(c.name+" to be ready", func() error { return succeeds(c.exec(c.ready...)) })
	}
	d.t.Logf("%4.1f s: started %d of the containers", time.Since(begin).Seconds(), len(containers))
}

// down stops containers, and takes their addresses away.
func (d *deployment) down(sig syscall.Signal, containers ...*container) {
	for _, c := range containers {
		c.on.signal(c.pid, sig)
		c.on.connect(false)
	}
}

var containerExec = regexp.MustCompile(`^(?:docker compose exec (\S+)|kubectl exec (\S+) --) (.+)$`)

// follow runs the commands under a heading of docs/containers.md. engine stands in for docker or kubectl.
func (d *deployment) follow(heading string, engine func(line string)) {
	for _, b := range sectionOf(d.t, "docs/containers.md", heading).blocks {
		for line := range strings.SplitSeq(strings.ReplaceAll(strings.Join(b.ShellLines(), "\n"), " && ", "\n"), "\n") {
			if m := containerExec.FindStringSubmatch(line); m != nil {
				d.output(d.named(m[1]+m[2]).exec("sh", "-c", m[3]))
			} else if strings.HasPrefix(line, "docker ") || strings.HasPrefix(line, "kubectl ") {
				engine(line)
			} else {
				line = strings.TrimPrefix(line, "sudo ")
				twice := line + "\n" + refusedWhenDone.ReplaceAllString(line, "$0 || true")
				d.sh(`cd "$1"; PATH=$2:$PATH; `+twice, d.work, filepath.Dir(binary))
			}
		}
	}
}

func (d *deployment) named(name string) *container {
	all := append(slices.Clone(d.containers), d.admin)
	i := slices.IndexFunc(all, func(c *container) bool { return c != nil && c.name == name })
	if i < 0 {
		d.t.Fatalf("there is no container %s", name)
	}
	return all[i]
}

// exercise checks that the running cluster is confined, writes and restores backups, and keeps its data when containers are replaced.
func (d *deployment) exercise() {
	all := d.containers
	dmalloc := func(args ...string) *exec.Cmd {
		return d.admin.exec(slices.Concat([]string{"dmalloc"}, args, []string{"--certs", "/etc/dmalloc/certs"})...)
	}
	for _, c := range all {
		status := d.output(c.exec("cat", "/proc/1/status"))
		if !strings.Contains(status, "Name:\tdmalloc\n") || strings.Contains(status, "Uid:\t0\t") {
			d.t.Errorf("PID 1 of %s is not an unprivileged node:\n%s", c.name, status)
		}
		if err := succeeds(c.exec("touch", "/tmp/file")); err == nil || !strings.Contains(err.Error(), "Read-only") {
			d.t.Errorf("the root of %s is not read-only: %v", c.name, err)
		}
		d.await("a backup in "+c.name, func() error { return succeeds(c.exec("sh", "-c", "ls /var/backups/dmalloc/*.snap")) })
	}
	backup := strings.Fields(d.output(all[0].exec("sh", "-c", "ls /var/backups/dmalloc/*.snap")))[0]
	restore := dmalloc("shell", "--timeout", "1m", "-e", "-c", "snap restore - --yes; "+storeSample)
	restore.Stdin = strings.NewReader(d.output(all[0].exec("cat", backup)))
	d.output(restore)

	d.t.Log("one container is replaced, and loses its data")
	d.down(syscall.SIGTERM, all[0])
	data := slices.IndexFunc(all[0].mounts, func(m [3]string) bool { return m[1] == "/var/lib/dmalloc" })
	d.sh(`find "$1" -mindepth 1 ! -name lost+found -delete`, all[0].mounts[data][0])
	d.up(all[0])
	all[0].on.awaitLog("new incarnation")

	d.t.Log("all containers are killed and replaced")
	d.down(syscall.SIGKILL, all...)
	d.up(all[2], all[0], all[1])
	d.output(dmalloc("status", "--wait", "90s"))
	expectSample(d.t, d.output(dmalloc("shell", "--timeout", "1m", "-e", "-c", readSample)))
}

func expectSample(t *testing.T, said string) {
	t.Helper()
	if !strings.Contains(said, "important") || !strings.Contains(said, "durable") {
		t.Fatalf("the sample data is lost:\n%s", said)
	}
}

func TestCompose(t *testing.T) {
	inSite(t, func(s *site) {
		d := newDeployment(s)
		d.follow("Docker Compose", func(line string) {
			if line != "docker compose up --detach --wait" {
				t.Fatalf("the test does not implement %s", line)
			}
			d.readCompose()
			d.admin = d.containers[0]
			d.up(d.containers...)
		})
		d.exercise()
	})
}

// readCompose defines the containers of compose.yaml, and creates their volumes.
func (d *deployment) readCompose() {
	var file struct {
		Services map[string]struct {
			Environment map[string]string
			Volumes     []string
			ReadOnly    bool `yaml:"read_only"`
			Healthcheck struct{ Test []string }

			Entrypoint, Command, User any
		}
		Volumes map[string]any
	}
	d.check(yaml.Unmarshal(read(d.t, containerFiles+"compose.yaml"), &file))
	image := d.newRoot()
	for _, name := range slices.Sorted(maps.Keys(file.Services)) {
		service := file.Services[name]
		if !service.ReadOnly || service.Entrypoint != nil || service.Command != nil || service.User != nil || service.Healthcheck.Test[0] != "CMD" {
			d.t.Fatalf("the test does not implement the service %s: %+v", name, service)
		}
		c := &container{name: name, dns: name, ready: service.Healthcheck.Test[1:]}
		c.alive = [][]string{strings.Fields(strings.Replace(strings.Join(c.ready, " "), "/readyz", "/healthz", 1))}
		for key, value := range service.Environment {
			c.env = append(c.env, key+"="+value)
		}
		for _, volume := range service.Volumes {
			parts := strings.Split(volume+":rw", ":")
			source := filepath.Join(d.work, parts[0])
			if _, named := file.Volumes[parts[0]]; named { // it begins as a copy of the image's directory
				d.sh(`[ -d "$2" ] || cp -a "$1" "$2"`, image.path(parts[1]), source)
			}
			c.mounts = append(c.mounts, [3]string{source, parts[1], parts[2]})
		}
		d.containers = append(d.containers, c)
	}
}

var createSecret = regexp.MustCompile(`^kubectl create secret generic (\S+) --from-file=(\S+)$`)

func TestKubernetes(t *testing.T) {
	inSite(t, func(s *site) {
		d := newDeployment(s)
		secrets := map[string]string{}
		d.follow("Kubernetes", func(line string) {
			switch m := createSecret.FindStringSubmatch(line); {
			case m != nil:
				secrets[m[1]] = filepath.Join(d.work, m[2])
			case line == "kubectl apply -f kubernetes.yaml":
				d.readStatefulSet(secrets)
				d.up(d.containers...)
			case line == "kubectl apply -f kubernetes-admin.yaml":
				admin := d.readObjects("kubernetes-admin.yaml")["Pod dmalloc-admin"]
				d.admin = d.newPod(admin.Metadata.Name, admin.Spec.Pod, nil, secrets)
				d.admin.deployment, d.admin.dns = d, admin.Metadata.Name
				d.admin.create()
			case line == "kubectl delete pod dmalloc-2":
				d.down(syscall.SIGTERM, d.named("dmalloc-2"))
				d.up(d.named("dmalloc-2"))
			case !strings.HasPrefix(line, "kubectl wait "): // create has waited
				t.Fatalf("the test does not implement %s", line)
			}
		})
		pod := d.containers[0]
		if err := succeeds(pod.exec("dmalloc", "shell", "--certs", "/etc/dmalloc/certs", "-c", "snap")); err == nil || !strings.Contains(err.Error(), "role read-only") {
			t.Errorf("the client certificate of a node's pod is not read-only: %v", err)
		}
		d.resolve("dmalloc-http.default.svc", pod.on.ip)
		d.output(d.admin.exec(strings.Fields(strings.Replace(strings.Join(pod.ready, " "), "localhost", "dmalloc-http.default.svc", 1))...))
		d.exercise()
	})
}

type kubernetesProbe struct{ Exec struct{ Command []string } }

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

		Pod kubernetesPod `yaml:",inline"`
	}
}

type kubernetesPod struct {
	Security struct {
		Group string `yaml:"fsGroup"`
	} `yaml:"securityContext"`
	Containers []struct {
		Command, Args []string
		Env           []struct {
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
		Name   string
		Secret struct {
			Name string `yaml:"secretName"`
			Mode int    `yaml:"defaultMode"`
		}
	}
}

// readObjects returns the objects of a file by their kind and name.
func (d *deployment) readObjects(file string) map[string]kubernetesObject {
	objects := map[string]kubernetesObject{}
	for documents := yaml.NewDecoder(bytes.NewReader(read(d.t, containerFiles+file))); ; {
		var o kubernetesObject
		err := documents.Decode(&o)
		if errors.Is(err, io.EOF) {
			return objects
		}
		d.check(err)
		objects[o.Kind+" "+o.Metadata.Name] = o
	}
}

// readStatefulSet defines the pods of kubernetes.yaml. secrets has the directory of each Secret.
func (d *deployment) readStatefulSet(secrets map[string]string) {
	objects := d.readObjects("kubernetes.yaml")
	set := objects["StatefulSet dmalloc"]
	service, spec := objects["Service "+set.Spec.Service], set.Spec.Template.Spec.Containers[0]
	if set.Spec.Policy != "Parallel" || service.Spec.ClusterIP != "None" || !service.Spec.PublishAll {
		d.t.Fatal("the pods must start together, and a headless service must publish them before they are ready")
	}
	if clients, ok := objects["Service dmalloc-http"]; !ok || clients.Spec.PublishAll {
		d.t.Error("clients need a service that routes only to ready pods")
	}
	if n := objects["PodDisruptionBudget dmalloc"].Spec.MaxUnavailable; n != 1 || set.Spec.Update.Type != "OnDelete" {
		d.t.Errorf("the disruption budget lets %d pods be unavailable, and updates are of the type %q", n, set.Spec.Update.Type)
	}
	if alive := fmt.Sprint(spec.Startup, spec.Liveness); strings.Contains(alive, "cert") || strings.Contains(alive, "https") {
		d.t.Errorf("an expired certificate would fail the probes %s", alive)
	}
	var claims []string
	for _, claim := range set.Spec.Claims {
		claims = append(claims, claim.Metadata.Name)
	}
	for i := range set.Spec.Replicas {
		c := d.newPod(fmt.Sprint(set.Metadata.Name, "-", i), set.Spec.Template.Spec, claims, secrets)
		c.dns = c.name + "." + set.Spec.Service + ".default.svc"
		d.containers = append(d.containers, c)
	}
}

// newPod defines a pod, and creates its volumes with the owners and modes that the kubelet gives them.
func (d *deployment) newPod(name string, pod kubernetesPod, claims []string, secrets map[string]string) *container {
	spec := pod.Containers[0]
	if spec.Args != nil || spec.Security["readOnlyRootFilesystem"] != true {
		d.t.Fatalf("the test does not implement the container %+v", spec)
	}
	c := &container{name: name, command: spec.Command, group: pod.Security.Group,
		alive: [][]string{spec.Startup.Exec.Command, spec.Liveness.Exec.Command}, ready: spec.Readiness.Exec.Command}
	fields := map[string]string{"metadata.name": name, "metadata.namespace": "default"}
	var references []string
	for _, e := range spec.Env {
		value := strings.NewReplacer(references...).Replace(e.Value) + fields[e.From["fieldRef"]["fieldPath"]]
		c.env, references = append(c.env, e.Name+"="+value), append(references, "$("+e.Name+")", value)
	}
	source, access := func(volume string) string { return filepath.Join(d.work, name+"-"+volume) }, map[string]string{}
	for _, claim := range claims {
		access[claim] = "rw"
		d.sh(`mkdir -p "$1/lost+found"; chgrp -R $2 "$1"; chmod 2775 "$1"; chmod 2770 "$1"/*`, source(claim), c.group)
	}
	for _, v := range pod.Volumes {
		access[v.Name] = "ro"
		d.sh(`mkdir -p "$1/..data"; cd "$1"; install -g $3 -m $4 "${2:?no such Secret}"/* ..data; ln -s ..data/* .`,
			source(v.Name), secrets[v.Secret.Name], c.group, fmt.Sprintf("%o", v.Secret.Mode))
	}
	for _, m := range spec.Mounts {
		c.mounts = append(c.mounts, [3]string{source(m.Name), m.Path, access[m.Name]})
	}
	return c
}
