//go:build long

package moves

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
)

// postgres is a server of PostgreSQL that allows logical replication. It has the default port, which is free in the namespace.
type postgres struct {
	t        *testing.T
	programs string // their directory
}

func startPostgres(t *testing.T) *postgres {
	const nobody = 65534 // the server does not run as root
	servers, err := filepath.Glob(tools.PostgreSQLPrograms + "/postgres")
	check(t, err)
	p := &postgres{t: t, programs: filepath.Dir(servers[len(servers)-1])}
	dir := workdir.New(t)
	check(t, os.Chown(dir, nobody, nobody))
	log, err := os.Create(filepath.Join(dir, "log"))
	check(t, err)
	defer log.Close()
	command := func(program string, args ...string) *exec.Cmd {
		cmd := exec.Command(filepath.Join(p.programs, program), args...)
		cmd.Dir, cmd.Stdout, cmd.Stderr = dir, log, log
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}, Pdeathsig: syscall.SIGQUIT}
		return cmd
	}
	check(t, command("initdb", "--no-sync", "--no-locale", "--encoding=UTF8", "--auth=trust", "--username=postgres", "data").Run())
	server := command("postgres", "-D", "data", "-h", "127.0.0.1", "-p", "5432", "-k", "", "-c", "wal_level=logical", "-c", "fsync=off")
	check(t, server.Start())
	t.Cleanup(func() {
		server.Process.Signal(syscall.SIGQUIT) // it stops its children too
		server.Wait()
	})
	p.await("SELECT true")
	return p
}

func (p *postgres) psql(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(p.t.Context(), filepath.Join(p.programs, "psql"), append([]string{"-XqAt"}, args...)...)
	cmd.Env = []string{"PGHOST=127.0.0.1", "PGPORT=5432", "PGUSER=postgres", "PGDATABASE=postgres"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// try runs a statement, and returns a line for each row.
func (p *postgres) try(statement string) (string, error) {
	output, err := p.psql("-c", statement).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", statement, err, output)
	}
	return strings.TrimSpace(string(output)), nil
}

// run is try for a statement that must succeed.
func (p *postgres) run(statement string) string {
	p.t.Helper()
	output, err := p.try(statement)
	check(p.t, err)
	return output
}

// await waits until a query returns true.
func (p *postgres) await(query string) {
	p.t.Helper()
	testkit.Eventually(p.t, query, func() error {
		output, err := p.try(query)
		if err == nil && output != "t" {
			return fmt.Errorf("it returns %q", output)
		}
		return err
	}, testkit.Within(*waitTimeout), testkit.Every(pollInterval))
}
