// The advice for --no-store-payloads, which a flag, a data directory or etcd can ask for.

export const SEND_DIGESTS_HINT =
  'A node stores every payload that it receives. To keep payloads out of the log, make all clients and gateways send only digests, with --no-send-payloads or sendPayloads: false.';
