//go:build long

package e2e

import (
	"fmt"
	"maps"
	"net/http"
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

func TestCompose(t *testing.T) {
	inSite(t, func(s *site) {
		d := newDeployment(s, "compose.yaml")
		d.engine = d.docker
		d.install("Docker Compose")
		node := d.containers[0]
		expect(t, node.exec("dmalloc", "doctor"), exitOK, "/var/lib/dmalloc is writable")
		t.Run("shell", func(t *testing.T) {
			if banner := runInTerminal(t, node.exec("dmalloc", "shell")).banner; strings.Contains(banner, "history") {
				t.Errorf("a shell begins with:\n%s", banner)
			}
		})

		d.exercise()
		d.followRenewal("Renew the containers' certificates")
		d.followUpdate("Update the containers")
		d.followRestore("Restore the containers")
		d.followSalvage("Salvage the containers", "Restore the containers")
	})
}

// The manual's line for trying the image gives a shell, and a page that needs the printed token.
func TestDockerRun(t *testing.T) {
	inSite(t, func(s *site) {
		d := newDeployment(s)
		c := &container{deployment: d, on: d.newRoot()}
		inside := func(args []string) *exec.Cmd { return commandOf(c.on.enter(), c.confined(), d.image.entrypoint, args) }
		expect(t, inside(d.image.cmd), exitUsage, "`dmalloc up -n 5`")

		line := d.procedure("Try dmalloc in a container")[0].Text()
		args, found := strings.CutPrefix(line, "docker run --rm -it -p 127.0.0.1:8000-8004:8000-8004 dmalloc ")
		if !found {
			t.Fatalf("the test does not implement %s", line)
		}
		banner := runInTerminal(t, inside(strings.Fields(args))).banner
		page := regexp.MustCompile(`http://localhost:8000/#token=(\w+)`).FindStringSubmatch(banner)
		if page == nil || strings.Contains(banner, "history") {
			t.Fatalf("the shell begins with:\n%s", banner)
		}

		for port := 8000; port <= 8004; port++ { // a published port leads to the container's own address
			for token, want := range map[string]int{page[1]: http.StatusOK, "": http.StatusUnauthorized} {
				status, body, err := request(t, "GET", fmt.Sprintf("http://%s:%d/v1/nodes", c.on.ip, port), "", token, nil)
				if status != want {
					t.Errorf("port %d with the token %q: %d %s (%v)", port, token, status, body, err)
				}
			}
		}
	})
}

// docker is the engine for Compose.
func (d *deployment) docker(args []string) (script string) {
	switch line := strings.Join(args, " "); {
	case line == "compose up --detach --wait":
		d.readCompose()
		d.admin = d.containers[0]
		d.up(d.containers...)
	case strings.HasPrefix(line, "compose up --detach --wait --force-recreate "):
		c := d.named(args[len(args)-1])
		d.down(syscall.SIGTERM, c)
		d.up(c)
	case line == "compose stop":
		d.down(syscall.SIGTERM, d.containers...)
	case line == "compose down":
		running := slices.DeleteFunc(d.containers, func(c *container) bool { return !c.on.running() })
		d.down(syscall.SIGTERM, running...)
		d.containers = nil
	case strings.HasPrefix(line, "compose exec -T "):
		return d.named(args[3]).script(args[4:]...)
	case strings.HasPrefix(line, "compose exec "): // it wants a terminal, so it cannot read a file
		return d.named(args[2]).script(args[3:]...) + " </dev/null"
	case strings.HasPrefix(line, "compose cp "):
		name, path, _ := strings.Cut(args[2], ":")
		return fmt.Sprintf("cp -r %s/. %s", d.named(name).volumeAt(path), args[3])
	case strings.HasPrefix(line, "volume rm --force ") && d.containers == nil:
		for _, volume := range args[3:] {
			d.check(os.RemoveAll(filepath.Join(d.work, volume)))
		}
	default:
		d.t.Fatalf("the test does not implement docker %s", line)
	}
	return ""
}

// readCompose defines the containers of compose.yaml, and creates their volumes.
func (d *deployment) readCompose() {
	var file struct {
		Name     string
		Services map[string]struct {
			Environment map[string]string
			Volumes     []string
			ReadOnly    bool `yaml:"read_only"`
			Healthcheck struct{ Test []string }

			Entrypoint, Command, User any
		}
		Volumes map[string]any
	}
	d.check(yaml.Unmarshal(read(d.t, filepath.Join(d.work, "compose.yaml")), &file))
	image := d.newRoot()
	for _, name := range slices.Sorted(maps.Keys(file.Services)) {
		service := file.Services[name]
		if !service.ReadOnly || service.Entrypoint != nil || service.Command != nil || service.User != nil || service.Healthcheck.Test[0] != "CMD" {
			d.t.Fatalf("the test does not implement the service %s: %+v", name, service)
		}
		check := strings.Join(service.Healthcheck.Test[1:], " ")
		if strings.Contains(check, "cert") {
			d.t.Errorf("the health check must need no certificate: %s", check)
		}
		inside := func(line string) probe {
			return func(c *container) *exec.Cmd { return c.exec(strings.Fields(line)...) }
		}

		c := &container{deployment: d, name: name, dns: name, ready: inside(check)}
		c.alive = []probe{inside(strings.Replace(check, "/readyz", "/healthz", 1))}
		for key, value := range service.Environment {
			c.env = append(c.env, key+"="+value)
		}
		for _, volume := range service.Volumes {
			parts := strings.Split(volume+":rw", ":")
			source := filepath.Join(d.work, parts[0])
			if _, named := file.Volumes[parts[0]]; named { // it begins as a copy of the image's directory
				source = filepath.Join(d.work, file.Name+"_"+parts[0])
				d.sh(`[ -d "$2" ] || cp -a "$1" "$2"`, image.path(parts[1]), source)
			}
			c.mounts = append(c.mounts, [3]string{source, parts[1], parts[2]})
		}
		d.containers = append(d.containers, c)
	}
}
