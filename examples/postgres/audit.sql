-- Run this in the database of your application, and again if it loses its replication slot. It
-- needs wal_level = logical.
DO $$ BEGIN CREATE PUBLICATION audit; EXCEPTION WHEN duplicate_object THEN NULL; END $$;

-- The server keeps all messages that the relay has not confirmed. Databases share slot names.
SELECT pg_create_logical_replication_slot('audit_' || oid, 'pgoutput')
FROM pg_database WHERE datname = current_database();

-- With its own search path, a caller could replace the functions below and commit unlogged.
CREATE OR REPLACE FUNCTION audit(event jsonb) RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  -- The relay skips digests that are already logged, so other writers must not predict them.
  salt text := replace(gen_random_uuid()::text, '-', '');
BEGIN
  -- One NULL operand makes a whole expression NULL, and the transaction would commit unlogged.
  IF event IS NULL THEN RAISE null_value_not_allowed USING MESSAGE = 'audit: the event is NULL'; END IF;
  -- A dump, an upgrade or a failover keeps this function, but not the slot.
  PERFORM FROM pg_replication_slots JOIN pg_database ON slot_name = 'audit_' || oid
  WHERE datname = current_database() AND wal_status <> 'lost';
  IF NOT FOUND THEN
    RAISE object_not_in_prerequisite_state USING MESSAGE = 'audit: the replication slot is missing or lost';
  END IF;
  -- Messages are bytes, which the server does not convert from the encoding of the database.
  PERFORM pg_logical_emit_message(true, 'audit', convert_to(salt || event::text, 'UTF8'));
END $$;
