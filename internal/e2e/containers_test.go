//go:build long

package e2e

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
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

	"dmalloc/internal/testing/manual"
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
	name, dns string
	command   []string // replaces the image's; it is then not a node
	env       []string
	workDir   string
	group     string      // supplementary; "" for none
	mounts    [][3]string // source, target, and ro or rw
	alive     []probe     // they must pass without peers
	ready     probe
	preStop   []string
	*deployment
	on  *server
	pid int // of its PID 1, as the test sees it
}

// probe returns a command that checks a container.
type probe func(*container) *exec.Cmd

// deployment stands in for a container engine.
type deployment struct {
	*site
	image      containerImage
	work       string       // the operator's directory
	containers []*container // the nodes
	admin      *container   // has the admin certificate; it may be one of the nodes

	// engine stands in for docker or kubectl. It carries out a command line, and returns what is left for the script to run.
	engine func(args []string) (script string)
}

// newDeployment copies files from docs/containers to the operator's directory.
func newDeployment(s *site, files ...string) *deployment {
	if _, err := exec.LookPath("curl"); err != nil {
		s.t.Skip("curl is not installed")
	}
	d := &deployment{site: s, image: readContainerfile(s), work: filepath.Join(s.dir, "work")}
	s.check(os.Mkdir(d.work, 0o755))
	for _, file := range files {
		s.sh(`cp "$1" "$2"`, containerFiles+file, d.work)
	}

	s.t.Cleanup(func() { // a probe does not say why it fails
		if s.t.Failed() && d.admin != nil {
			status, _ := d.admin.exec("dmalloc", "status").CombinedOutput() // it fails unless the cluster is healthy
			s.t.Logf("the cluster's status:\n%s", status)
		}
	})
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
		"env", "-i", "-C", cmp.Or(c.workDir, "/"), serverPath, "HOME=/", "HOSTNAME=" + c.on.name}, c.image.env, c.env)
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

// start creates containers, and publishes each name once its node is alive.
func (d *deployment) start(containers ...*container) {
	for _, c := range containers {
		c.create()
	}
	for _, c := range containers {
		for _, probe := range c.alive {
			d.await(c.name+" to be alive", func() error { return succeeds(probe(c)) })
		}
		d.resolve(c.dns, c.on.ip)
	}
}

// awaitReady waits until the readiness probes of containers pass.
func (d *deployment) awaitReady(containers ...*container) {
	for _, c := range containers {
		d.await(c.name+" to be ready", func() error { return succeeds(c.ready(c)) })
	}
}

// up starts containers, and waits until all are ready.
func (d *deployment) up(containers ...*container) {
	d.start(containers...)
	d.awaitReady(containers...)
}

// down stops containers, and takes their addresses away. SIGTERM follows the preStop hooks, which run concurrently.
func (d *deployment) down(sig syscall.Signal, containers ...*container) {
	var hooks []*exec.Cmd
	for _, c := range containers {
		if sig == syscall.SIGTERM && c.preStop != nil {
			hook := c.exec(c.preStop...)
			d.check(hook.Start())
			hooks = append(hooks, hook)
		}
	}
	for _, hook := range hooks {
		d.check(hook.Wait())
	}

	for _, c := range containers {
		c.on.signal(c.pid, sig)
		c.on.connect(false)
	}
}

// engineFunctions lets a script call deployment.engine. The request is a line on descriptor 3, with tabs between the arguments, and
// the reply a line on descriptor 4. The lock is for pipelines. A failure is recorded in a file, because a script may ignore it.
const engineFunctions = `
engine() {
	eval "$(flock . sh -c 'IFS="	"; printf "%s\n" "$*" >&3; head -n 1 <&4' sh "$@")" || { echo "$*" >>failed; return 1; }
}
docker() { engine "$@"; }
kubectl() { engine "$@"; }
sudo() { "$@"; }
`

// run runs a script in the operator's directory. It must succeed, and so must each call of docker or kubectl.
func (d *deployment) run(script string) {
	d.t.Helper()
	requests, scriptRequests, err := os.Pipe()
	d.check(err)
	defer requests.Close()
	scriptReplies, replies, err := os.Pipe()
	d.check(err)
	defer replies.Close()

	var out bytes.Buffer
	cmd := exec.Command("sh", "-ec", "umask 022"+engineFunctions+script)
	cmd.Dir = d.work
	cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(binary)+":"+os.Getenv("PATH"))
	cmd.Stdout, cmd.Stderr = &out, &out
	cmd.ExtraFiles = []*os.File{scriptRequests, scriptReplies}
	d.check(errors.Join(cmd.Start(), scriptRequests.Close(), scriptReplies.Close()))

	for lines := bufio.NewScanner(requests); lines.Scan(); {
		_, err := fmt.Fprintln(replies, d.engine(strings.Split(lines.Text(), "\t")))
		d.check(err)
	}
	err = cmd.Wait()
	failed, _ := os.ReadFile(filepath.Join(d.work, "failed")) // normally there is none
	if err != nil || len(failed) > 0 {
		d.t.Fatalf("this script must succeed, but ended with %v:\n%s\nfailed calls:\n%s\noutput:\n%s", err, script, failed, &out)
	}
}

// script returns a line of shell that runs a command inside the container.
func (c *container) script(args ...string) string {
	var words []string
	for _, word := range c.exec(args...).Args {
		words = append(words, "'"+strings.ReplaceAll(word, "'", `'\''`)+"'")
	}
	return strings.Join(words, " ")
}

// procedure returns the blocks under a heading of docs/containers.md.
func (d *deployment) procedure(heading string) []manual.Block {
	return sectionOf(d.t, "docs/containers.md", heading).blocks
}

// follow runs the commands under a heading of docs/containers.md, as they are written.
func (d *deployment) follow(heading string) {
	d.t.Helper()
	begin := time.Now()
	for _, b := range d.procedure(heading) {
		d.run(b.Text())
	}
	d.t.Logf("%4.1f s: %s", time.Since(begin).Seconds(), heading)
}

// install is follow for an operator who was interrupted before the first call of docker or kubectl, and begins again.
func (d *deployment) install(heading string) {
	script := d.procedure(heading)[0].Text()
	firstCall := regexp.MustCompile(`(?m)^(docker|kubectl) `).FindStringIndex(script)[0]
	d.run(script[:firstCall])
	d.run(refusedWhenDone.ReplaceAllString(script, "$0 || true"))
}

// shell runs commands with the admin certificate.
func (d *deployment) shell(commands string) string {
	d.t.Helper()
	return d.output(d.admin.exec("dmalloc", "shell", "--timeout", "1m", "-e", "-c", commands))
}

// followUpdate runs a procedure that must replace every node's container, and keep the data.
func (d *deployment) followUpdate(heading string) {
	before := map[string]*server{}
	for _, c := range d.containers {
		before[c.name] = c.on
	}
	d.follow(heading)
	for name, old := range before {
		if d.named(name).on == old {
			d.t.Errorf("%s: %s was not replaced", heading, name)
		}
	}
	expectSample(d.t, d.shell(readSample))
}

// followRestore runs a procedure that must bring the sample back from a backup: first in the working cluster, and then after the
// loss of a majority.
func (d *deployment) followRestore(heading string) {
	first := d.containers[0]
	newest := func() string {
		return d.output(first.exec("sh", "-c", "ls /var/backups/dmalloc/dmalloc-*.snap | tail -n 1"))
	}
	withoutSample := newest()
	d.shell("snap every 5s --keep 7 --to /var/backups/dmalloc")
	d.await("a backup with the sample", func() error {
		if newest() == withoutSample {
			return errors.New("there is no new file")
		}
		return nil
	})
	d.shell("snap every off")

	blocks := d.procedure(heading) // fetch, start an empty cluster, restore
	d.run(blocks[0].Text())
	d.shell("f sample; reg w 1 changed")
	d.run(blocks[2].Text())
	expectSample(d.t, d.shell(readSample))

	others := d.containers[1:]
	d.down(syscall.SIGKILL, others...)
	for _, c := range others {
		c.loseData()
	}
	d.start(others...)
	d.follow(heading)
	expectSample(d.t, d.shell(readSample))
}

// followRenewal runs a procedure that must give every container new certificates.
func (d *deployment) followRenewal(heading string) {
	all := append(slices.Clone(d.containers), d.admin)
	certificates := func(c *container) string { return d.output(c.exec("sh", "-c", "cat /etc/dmalloc/certs/*.crt")) }
	before := map[*container]string{}
	for _, c := range all {
		before[c] = certificates(c)
	}

	d.follow(heading)
	for _, c := range all {
		if certificates(c) == before[c] {
			d.t.Errorf("%s: %s must have new certificates", heading, c.name)
		}
	}
	expectSample(d.t, d.shell(readSample))
}

// followSalvage runs a procedure that must save a change that no backup has, and then restores its file in an empty cluster.
func (d *deployment) followSalvage(heading, restoreHeading string) {
	d.shell("snap every off; reg w 2 latest")
	d.follow(heading)
	d.run("cp salvaged.snap backup.snap")
	for _, b := range d.procedure(restoreHeading)[1:] {
		d.run(b.Text())
	}

	expectSample(d.t, d.shell(readSample))
	if said := d.shell("reg r 2"); !strings.Contains(said, "latest") {
		d.t.Errorf("%s: register 2 has %q, want the last change", heading, said)
	}
}

// volumeAt returns the directory that is mounted at a path in the container.
func (c *container) volumeAt(path string) string {
	i := slices.IndexFunc(c.mounts, func(m [3]string) bool { return m[1] == filepath.Clean(path) })
	return c.mounts[i][0]
}

// loseData empties the data volume of a container that is down.
func (c *container) loseData() {
	c.sh(`find "$1" -mindepth 1 ! -name lost+found -delete`, c.volumeAt("/var/lib/dmalloc"))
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
	dmalloc := func(args ...string) *exec.Cmd { return d.admin.exec(append([]string{"dmalloc"}, args...)...) }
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
	all[0].loseData()
	d.up(all[0])
	all[0].on.awaitLog("new incarnation")

	d.t.Log("all containers are killed and replaced")
	d.down(syscall.SIGKILL, all...)
	d.up(all[2], all[0], all[1])
	d.output(dmalloc("status", "--wait", "90s"))
	expectSample(d.t, d.shell(readSample))
}

func expectSample(t *testing.T, said string) {
	t.Helper()
	if !strings.Contains(said, "important") || !strings.Contains(said, "durable") {
		t.Fatalf("the sample data is lost:\n%s", said)
	}
}

// The image's build must get every tracked file, or its version would be marked as modified. It must get no key, and no library
// that was compiled outside.
func TestDockerignore(t *testing.T) {
	patterns := slices.DeleteFunc(strings.Split(string(read(t, "../../.dockerignore")), "\n"), func(line string) bool {
		return line == "" || line[0] == '#'
	})
	ignored := func(file string) bool {
		for ; file != "."; file = filepath.Dir(file) {
			for _, pattern := range patterns {
				subject := file
				pattern, anywhere := strings.CutPrefix(pattern, "**/")
				if anywhere {
					subject = filepath.Base(file)
				}
				if matches, _ := filepath.Match(pattern, subject); matches {
					return true
				}
			}
		}
		return false
	}

	for _, file := range []string{"certs/ca.key", "certs/admin/client.key", "backup.snap", "internal/preload/lib/0.so", "bin/dmalloc"} {
		if !ignored(file) {
			t.Errorf("%s must be ignored", file)
		}
	}
	tracked, err := exec.Command("git", "-C", "../..", "ls-files").Output()
	if err != nil {
		t.Skipf("this is not a git checkout: %v", err)
	}
	for file := range strings.Lines(".git\n" + string(tracked)) {
		if file = strings.TrimSpace(file); ignored(file) {
			t.Errorf("%s must not be ignored", file)
		}
	}
}
