package patroni

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/chaos"
)

const (
	configuration = "../../../deploy/patroni/patroni.yml"
	healthyWithin = 5 * time.Minute // with three databases on a busy machine
)

// cluster is a PostgreSQL cluster on three machines, with clients that write.
type cluster struct {
	*testing.T
	store    store
	began    time.Time
	machines []*machine
	rows     rows
	hangUp   context.CancelFunc // ends the clients
}

// startCluster returns when the cluster is complete and has clients.
func startCluster(t *testing.T, s store) *cluster {
	t.Helper()
	c := &cluster{T: t, store: s, began: time.Now(), rows: rows{acked: map[int]time.Time{}}}
	root, err := os.MkdirTemp("", "patroni-") // unlike t.TempDir, other users may enter it
	if err == nil {
		err = os.Chmod(root, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(root); err != nil {
			t.Error(err)
		}
	})
	for _, name := range chaos.Numbered("db-", 3) {
		c.machines = append(c.machines, newMachine(t, root, name))
	}
	for _, m := range c.machines {
		m.commands[member] = s.command(m, c.machines)
		m.commands[database] = []string{"patroni", c.configure(m)}
		m.start(member, database)
	}
	primary, _ := c.awaitHealthy()
	ctx, hangUp := context.WithCancel(context.Background())
	c.hangUp = hangUp
	sql, err := connect(ctx, primary)
	if err == nil {
		_, err = query(ctx, sql, "CREATE TABLE log (n int PRIMARY KEY)")
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range c.machines {
		m.running.Go(func() { c.rows.write(ctx, m) })
	}
	t.Cleanup(c.stop)
	return c
}

// configure writes the configuration of deploy/patroni for a machine and returns its path.
func (c *cluster) configure(m *machine) string {
	c.Helper()
	text, err := os.ReadFile(configuration)
	if err != nil {
		c.Fatal(err)
	}
	config := string(text)
	for _, change := range [][2]string{
		{"consul:\n  host: 127.0.0.1:5625", c.store.section(m, c.machines)},
		{"name: db-1", "name: " + m.name},
		{"10.0.0.1:8008", m.rest},
		{"0.0.0.0:5432", m.sql},
		{"10.0.0.1:5432", m.sql},
		{"10.0.0.0/24", "127.0.0.0/8"},
		{"/var/lib/postgresql/15/patroni", m.path(database, "data")},
		{"/usr/lib/postgresql/15/bin", chaos.PostgresPrograms(c)},
		{"/var/run/postgresql", m.path(database) + "\n    dynamic_shared_memory_type: mmap"}, // outlives no kill
	} {
		if !strings.Contains(config, change[0]) {
			c.Fatalf("%s has no %q", configuration, change[0])
		}
		config = strings.ReplaceAll(config, change[0], change[1])
	}
	path := m.path(database) + ".yml"
	if err := os.WriteFile(path, []byte(config), 0o644); err != nil {
		c.Fatal(err)
	}
	return path
}

// stop ends the clients and kills all machines.
func (c *cluster) stop() {
	c.hangUp()
	for _, m := range c.machines {
		m.signal(syscall.SIGKILL, database, member)
		m.running.Wait()
	}
}

// view is the answer of Patroni to GET /cluster.
type view struct {
	Members []struct{ Name, Role, State string }
}

// awaitHealthy returns the primary and the synchronous standby when both standbys stream.
func (c *cluster) awaitHealthy() (primary, standby *machine) {
	c.Helper()
	chaos.UntilSeldom(c, healthyWithin, "a primary with two standbys", func() (err error) {
		for _, m := range c.machines {
			if primary, standby, err = c.roles(m); err == nil {
				return nil
			}
		}
		return err
	})
	return primary, standby
}

// roles asks the Patroni of a machine who has which role, and PostgreSQL whether the standbys stream.
func (c *cluster) roles(m *machine) (primary, standby *machine, err error) {
	client := http.Client{Timeout: answerIn}
	resp, err := client.Get("http://" + m.rest + "/cluster")
	if err != nil {
		return nil, nil, err
	}
	defer resp.Body.Close()
	var v view
	if err := json.NewDecoder(resp.Body).Decode(&v); err != nil {
		return nil, nil, err
	}
	for _, member := range v.Members {
		for _, m := range c.machines {
			switch {
			case m.name != member.Name:
			case member.Role == "leader":
				primary = m
			case member.Role == "sync_standby":
				standby = m
			}
		}
	}
	if primary == nil || standby == nil {
		return nil, nil, fmt.Errorf("%s sees %+v", m.name, v)
	}
	sql, err := connect(context.Background(), primary)
	if err != nil {
		return nil, nil, err
	}
	defer sql.Close(context.Background())
	streams, err := query(context.Background(), sql, "SELECT pid FROM pg_stat_replication WHERE state = 'streaming'")
	if err == nil && len(streams) != len(c.machines)-1 {
		err = fmt.Errorf("%d standbys stream from %s", len(streams), primary.name)
	}
	return primary, standby, err
}

// switchover makes the standby the primary, as `patronictl switchover` does. On a busy machine, Patroni
// can refuse at first, because the standby does not answer it in time.
func (c *cluster) switchover(primary, standby *machine) {
	c.Helper()
	body := fmt.Sprintf(`{"leader": %q, "candidate": %q}`, primary.name, standby.name)
	chaos.UntilSeldom(c, healthyWithin, "a switchover", func() error {
		resp, err := http.Post("http://"+primary.rest+"/switchover", "application/json", strings.NewReader(body))
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		answer, err := io.ReadAll(resp.Body)
		if err == nil && resp.StatusCode != http.StatusOK {
			err = fmt.Errorf("%s: %s", resp.Status, answer)
		}
		return err
	})
}

// awaitPromotion returns when a machine was promoted after a fault.
func (c *cluster) awaitPromotion(since time.Time) (at time.Time) {
	c.Helper()
	chaos.UntilSeldom(c, healthyWithin, "another primary", func() error {
		for _, m := range c.machines {
			for _, at = range m.logged("promoted self to leader") {
				if at.After(since) {
					return nil
				}
			}
		}
		return errors.New("none was promoted")
	})
	return at
}

// renewed returns when Patroni last renewed its lock before a fault.
func (m *machine) renewed(before time.Time) (last time.Time) {
	for _, request := range []string{"/v1/session/renew/", "/v3/lease/keepalive"} {
		for _, at := range m.logged(request) {
			if at.Before(before) {
				last = at
			}
		}
	}
	return last
}

// logged returns when Patroni logged a text.
func (m *machine) logged(text string) (times []time.Time) {
	log, err := os.ReadFile(m.path(database) + ".log")
	if err != nil {
		m.t.Error(err)
	}
	const format = "2006-01-02 15:04:05,000"
	for line := range strings.Lines(string(log)) {
		if strings.Contains(line, text) && len(line) > len(format) {
			if at, err := time.Parse(format, line[:len(format)]); err == nil {
				times = append(times, at)
			}
		}
	}
	return times
}
