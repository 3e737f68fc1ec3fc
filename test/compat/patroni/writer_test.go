package patroni

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

const (
	writeInterval = 100 * time.Millisecond
	queryTimeout  = 3 * time.Second // a client then closes the connection
)

// rowTracker records which rows the clients wrote and when each write was acknowledged.
type rowTracker struct {
	mu    sync.Mutex
	next  int
	acked map[int]time.Time
}

func connect(ctx context.Context, m *machine) (*pgconn.PgConn, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	return pgconn.Connect(ctx, fmt.Sprintf("postgres://postgres:%s@%s/postgres?sslmode=disable",
		m.secrets.sqlPassword, m.sql))
}

// query returns the first column of a result.
func query(ctx context.Context, c *pgconn.PgConn, sql string) (column []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	results, err := c.Exec(ctx, sql).ReadAll()
	for _, r := range results {
		for _, row := range r.Rows {
			column = append(column, string(row[0]))
		}
	}
	return column, err
}

// write inserts rows on machine m whenever it accepts them, until ctx is done. Each machine has its own writer, so a
// former primary still has a client when it resumes.
func (r *rowTracker) write(ctx context.Context, m *machine) {
	var c *pgconn.PgConn
	for ; ctx.Err() == nil; time.Sleep(writeInterval) {
		if c == nil || c.IsClosed() {
			var err error
			if c, err = connect(ctx, m); err != nil {
				c = nil
				continue
			}
		}
		r.mu.Lock()
		r.next++
		row := r.next
		r.mu.Unlock()
		if _, err := query(ctx, c, "INSERT INTO log VALUES ("+strconv.Itoa(row)+")"); err == nil {
			r.mu.Lock()
			r.acked[row] = time.Now()
			r.mu.Unlock()
		}
	}
	if c != nil {
		_ = c.Close(context.Background()) // the server may be dead
	}
}

// lost returns the acknowledged rows that are missing from the database on m, and stops tracking them.
func (r *rowTracker) lost(ctx context.Context, m *machine) (lost []int, err error) {
	r.mu.Lock()
	var acked []int
	for row := range r.acked {
		acked = append(acked, row)
	}
	r.mu.Unlock()
	c, err := connect(ctx, m)
	if err != nil {
		return nil, err
	}
	defer c.Close(ctx)
	column, err := query(ctx, c, "SELECT n FROM log")
	if err != nil {
		return nil, err
	}
	present := map[string]bool{}
	for _, n := range column {
		present[n] = true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, row := range acked {
		if !present[strconv.Itoa(row)] {
			lost = append(lost, row)
			delete(r.acked, row)
		}
	}
	slices.Sort(lost)
	return lost, nil
}

// gap returns the longest period after since in which no write was acknowledged.
func (r *rowTracker) gap(since time.Time) (longest time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	times := []time.Time{since, time.Now()}
	for _, at := range r.acked {
		if at.After(since) {
			times = append(times, at)
		}
	}
	slices.SortFunc(times, time.Time.Compare)
	for i := range times[1:] {
		longest = max(longest, times[i+1].Sub(times[i]))
	}
	return longest
}
