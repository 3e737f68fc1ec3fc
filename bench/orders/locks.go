package main

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/redis/go-redis/v9"
	"github.com/sidelock/sidelock/client"
)

// withRowLock processes an order under a row lock. It holds a transaction, and therefore a connection, for the whole
// call to the external service.
func (s *servers) withRowLock(ctx context.Context, id int, callService func()) error {
	return pgx.BeginFunc(ctx, s.db, func(tx pgx.Tx) error {
		err := tx.QueryRow(ctx, "SELECT id FROM orders WHERE id = $1 FOR UPDATE SKIP LOCKED", id).Scan(new(int))
		if errors.Is(err, pgx.ErrNoRows) {
			return errOrderLocked
		} else if err != nil {
			return err
		}
		callService()
		_, err = tx.Exec(ctx, "UPDATE orders SET steps = steps + 1 WHERE id = $1", id)
		return err
	})
}

func (s *servers) withSidelock(ctx context.Context, id int, callService func()) error {
	lock, err := s.sidecars[id%len(s.sidecars)].TryLock(ctx, "order-"+strconv.Itoa(id), client.LockOptions{})
	if errors.Is(err, client.ErrHeld) {
		return errOrderLocked
	} else if err != nil {
		return err
	}
	defer lock.Release(context.WithoutCancel(ctx))
	if err := s.change(lock.Context(), "SET token = $2 WHERE id = $1 AND token <= $2", id, lock.Token()); err != nil {
		return err
	}
	callService()
	return s.change(lock.Context(), "SET steps = steps + 1 WHERE id = $1 AND token = $2", id, lock.Token())
}

// change updates an order. It fails if a later holder of the lock has already written its fencing token.
func (s *servers) change(ctx context.Context, update string, id int, token uint64) error {
	tag, err := s.db.Exec(ctx, "UPDATE orders "+update, id, int64(token))
	if err == nil && tag.RowsAffected() == 0 {
		err = errors.New("a later holder has this order")
	}
	return err
}

// redisReleaseScript deletes a lock only if it still has the holder's value.
var redisReleaseScript = redis.NewScript(`if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) end`)

// withRedis processes an order under the usual single-instance Redis lock. That lock has no fencing token, so a stale
// holder's write is not rejected.
func (s *servers) withRedis(ctx context.Context, id int, callService func()) error {
	key, holderID := "order-"+strconv.Itoa(id), strconv.FormatUint(s.number.Add(1), 10)
	if acquired, err := s.redis.SetNX(ctx, key, holderID, 15*time.Second).Result(); err != nil {
		return err
	} else if !acquired {
		return errOrderLocked
	}
	defer redisReleaseScript.Run(context.WithoutCancel(ctx), s.redis, []string{key}, holderID)
	callService()
	_, err := s.db.Exec(ctx, "UPDATE orders SET steps = steps + 1 WHERE id = $1", id)
	return err
}
