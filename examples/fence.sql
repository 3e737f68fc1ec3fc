-- Creates the fence function, which rejects writes from former holders of a lock.
-- Run: psql -f fence.sql
CREATE TABLE fence (name text PRIMARY KEY, token bigint NOT NULL);

CREATE FUNCTION fence(lock text, mine bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  INSERT INTO fence VALUES (lock, mine)
    ON CONFLICT (name) DO UPDATE SET token = mine WHERE fence.token <= mine;
  IF NOT FOUND THEN
    RAISE EXCEPTION 'token % of lock % is stale', mine, lock;
  END IF;
END $$;
