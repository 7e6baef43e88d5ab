-- Run this once, in the database of your application. It needs wal_level = logical.
CREATE PUBLICATION audit;

-- One transaction: without a slot, the function would discard events silently.
BEGIN;
-- The server keeps all messages that the relay has not confirmed. Databases share slot names.
SELECT pg_create_logical_replication_slot('audit_' || oid, 'pgoutput')
FROM pg_database WHERE datname = current_database();

-- Messages are bytes, which the server does not convert from the encoding of the database.
CREATE FUNCTION audit(event jsonb) RETURNS void LANGUAGE sql AS
$$ SELECT pg_logical_emit_message(true, 'audit', convert_to(event::text, 'UTF8')) $$;
COMMIT;
