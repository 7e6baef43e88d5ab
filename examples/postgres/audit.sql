-- Run this once, in the database of your application. It needs wal_level = logical.
CREATE PUBLICATION audit;

-- One transaction: without a slot, the function would discard events silently.
BEGIN;
-- The server keeps all messages that the relay has not confirmed. Databases share slot names.
SELECT pg_create_logical_replication_slot('audit_' || oid, 'pgoutput')
FROM pg_database WHERE datname = current_database();

CREATE FUNCTION audit(event jsonb) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  -- One NULL operand makes a whole expression NULL, and the transaction would commit unlogged.
  IF event IS NULL THEN RAISE null_value_not_allowed USING MESSAGE = 'audit: the event is NULL'; END IF;
  -- Messages are bytes, which the server does not convert from the encoding of the database.
  PERFORM pg_logical_emit_message(true, 'audit', convert_to(event::text, 'UTF8'));
END $$;
COMMIT;
