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

	"github.com/sidelock/sidelock/test/support/testcluster"
)

const (
	deployDir      = "../../../deploy/patroni"
	configPath     = deployDir + "/patroni.yml"
	healthyTimeout = 5 * time.Minute // allows for three databases on a busy machine
)

// cluster is a PostgreSQL cluster on three machines, together with clients that write to it.
type cluster struct {
	*testing.T
	store    store
	secrets  secrets
	began    time.Time
	machines []*machine
	rows     rowTracker
	hangUp   context.CancelFunc // stops the clients
}

// startCluster starts a cluster on store s, waits until it is healthy, and starts the clients.
func startCluster(t *testing.T, s store) *cluster {
	t.Helper()
	c := &cluster{T: t, store: s, secrets: generateSecrets(t), began: time.Now(), rows: rowTracker{acked: map[int]time.Time{}}}
	root, err := os.MkdirTemp("", "patroni-") // other users cannot enter t.TempDir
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
	for _, name := range testcluster.NumberedNames("db-", 3) {
		c.machines = append(c.machines, newMachine(t, root, name, c.secrets))
	}
	for _, m := range c.machines {
		m.commands[member] = s.command(m, c.machines)
		m.commands[database] = []string{"patroni", c.configure(m)}
		m.start(member, database)
	}
	primary, _ := c.awaitHealthy()
	ctx, cancel := context.WithCancel(context.Background())
	c.hangUp = cancel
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

// configure adapts the configuration in deploy/patroni to m, writes it to a file, and returns the path.
func (c *cluster) configure(m *machine) string {
	c.Helper()
	config := readFile(c.T, c.secrets.configFile)
	for _, change := range [][2]string{
		{"consul:\n  host: 127.0.0.1:5625\n  token: " + c.secrets.patroniKey, c.store.section(m, c.machines)},
		{"name: db-1", "name: " + m.name},
		{"10.0.0.1:8008", m.rest},
		{"0.0.0.0:5432", m.sql},
		{"10.0.0.1:5432", m.sql},
		{"10.0.0.0/24", "127.0.0.0/8"},
		{"/var/lib/postgresql/15/patroni", m.path(database, "data")},
		{"/usr/lib/postgresql/15/bin", testcluster.PostgresBinDir(c)},
		{"/var/run/postgresql", m.path(database) + "\n    dynamic_shared_memory_type: mmap"}, // leaks no shared memory on a kill
	} {
		if !strings.Contains(config, change[0]) {
			c.Fatalf("%s has no %q", configPath, change[0])
		}
		config = strings.ReplaceAll(config, change[0], change[1])
	}
	path := m.path(database) + ".yml"
	if err := os.WriteFile(path, []byte(config), 0o644); err != nil {
		c.Fatal(err)
	}
	return path
}

// stop stops the clients and kills all machines.
func (c *cluster) stop() {
	c.hangUp()
	for _, m := range c.machines {
		m.signal(syscall.SIGKILL, database, member)
		m.running.Wait()
	}
}

// clusterResponse is Patroni's response to GET /cluster.
type clusterResponse struct {
	Members []struct{ Name, Role, State string }
}

// awaitHealthy waits until both standbys are streaming, and returns the primary and the synchronous standby.
func (c *cluster) awaitHealthy() (primary, standby *machine) {
	c.Helper()
	testcluster.EventuallyWithSlowPoll(c, healthyTimeout, "a primary with two standbys", func() (err error) {
		for _, m := range c.machines {
			if primary, standby, err = c.roles(m); err == nil {
				return nil
			}
		}
		return err
	})
	return primary, standby
}

// roles returns the primary and the synchronous standby according to Patroni on m. It returns an error unless
// PostgreSQL confirms that all standbys are streaming.
func (c *cluster) roles(m *machine) (primary, standby *machine, err error) {
	client := http.Client{Timeout: queryTimeout}
	resp, err := client.Get("http://" + m.rest + "/cluster")
	if err != nil {
		return nil, nil, err
	}
	defer resp.Body.Close()
	var v clusterResponse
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

// switchover promotes the standby, like `patronictl switchover`. It retries because on a busy machine Patroni can
// reject the request if the standby does not respond in time. A request that fails may still take effect, after which
// Patroni rejects every retry because it names the former primary.
func (c *cluster) switchover(primary, standby *machine) {
	c.Helper()
	body := fmt.Sprintf(`{"leader": %q, "candidate": %q}`, primary.name, standby.name)
	promotions := len(standby.logged("promoted self to leader"))
	testcluster.EventuallyWithSlowPoll(c, healthyTimeout, "a switchover", func() error {
		if len(standby.logged("promoted self to leader")) > promotions {
			return nil
		}
		url := "http://patroni:" + c.secrets.restPassword + "@" + primary.rest + "/switchover"
		resp, err := http.Post(url, "application/json", strings.NewReader(body))
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		respBody, err := io.ReadAll(resp.Body)
		if err == nil && resp.StatusCode != http.StatusOK {
			err = fmt.Errorf("%s: %s", resp.Status, respBody)
		}
		return err
	})
}

// awaitPromotion waits until a machine has been promoted after since, and returns the time of the promotion.
func (c *cluster) awaitPromotion(since time.Time) (at time.Time) {
	c.Helper()
	testcluster.EventuallyWithSlowPoll(c, healthyTimeout, "another primary", func() error {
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

// renewed returns the time of Patroni's last lock renewal before the given time.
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

// logged returns the timestamps of Patroni's log lines that contain text.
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
