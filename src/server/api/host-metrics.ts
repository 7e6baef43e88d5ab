// Host metrics: disk space, wall-clock time, build version and certificate expiry.
import { type Registry } from 'prom-client';
import { gauges, gauge } from '../../core/base/metrics.ts';
import { registerCertificateMetric, registerDiskMetrics } from '../http-toolkit/metrics.ts';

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
  registerCertificateMetric(registry, certificate);
  registerDiskMetrics(registry, path);
  gauge(
    registry,
    'qed_time_seconds',
    'Wall-clock time of the node, in seconds since 1970.',
    () => now() / 1000,
  );
}
