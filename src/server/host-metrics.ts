// Host metrics: disk space, wall-clock time, build version and certificate expiry.
import { X509Certificate } from 'node:crypto';
import { statfs } from 'node:fs/promises';
import { type Registry } from 'prom-client';
import { gauges, gauge } from '../base/metrics.ts';

export interface HostMetricsOptions {
  /** The data directory of the node. */
  readonly path: string;
  readonly now: () => number;
  readonly software: string;
  /** The PEM chain that the node serves. Undefined without TLS. */
  readonly certificate: () => string | undefined;
}

export function registerHostMetrics(registry: Registry, options: HostMetricsOptions): void {
  const { path, now, software, certificate } = options;
  gauges(registry, 'qed_build_info', 'Always 1. The label is the version of the node.', 'version', () => [
    [software, 1],
  ]);
  gauges(
    registry,
    'qed_certificate_expiry_timestamp_seconds',
    'Expiry of each certificate in --tls-cert, in seconds since 1970.',
    'serial',
    () => expiriesOf(certificate()),
  );
  gauge(registry, 'qed_disk_size_bytes', 'Size of the file system that the data directory is on.', () =>
    statfs(path).then(({ bsize, blocks }) => bsize * blocks),
  );
  gauge(registry, 'qed_disk_free_bytes', 'Available space on the file system of the data directory.', () =>
    statfs(path).then(({ bsize, bavail }) => bsize * bavail),
  );
  gauge(
    registry,
    'qed_time_seconds',
    'Wall-clock time of the node, in seconds since 1970.',
    () => now() / 1000,
  );
}

function expiriesOf(chain = ''): (readonly [serial: string, seconds: number])[] {
  return Array.from(chain.matchAll(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g), ([pem]) => {
    const { serialNumber, validTo } = new X509Certificate(pem);
    return [serialNumber, Date.parse(validTo) / 1000];
  });
}
