// Helpers for registering Prometheus metrics.
import { Counter, Gauge, type Registry } from 'prom-client';

type Read<Value> = () => Value | Promise<Value>;

/**
 * Registers a metric whose value is read on demand. `read` returns undefined while it is not known.
 */
export function gauge(registry: Registry, name: string, help: string, read: Read<number | undefined>): void {
  const metric: Gauge = new Gauge({
    name,
    help,
    registers: [registry],
    async collect() {
      const value = await read();
      if (value !== undefined) metric.set(value);
    },
  });
}

/** Registers a metric with several values, which are distinguished by a label. */
export function gauges(
  registry: Registry,
  name: string,
  help: string,
  label: string,
  read: Read<readonly (readonly [who: string, value: number])[]>,
): void {
  const metric = new Gauge({
    name,
    help,
    labelNames: [label],
    registers: [registry],
    async collect() {
      const values = await read();
      metric.reset();
      for (const [who, value] of values) metric.set({ [label]: who }, value);
    },
  });
}

export function counter<Label extends string>(
  registry: Registry,
  name: string,
  help: string,
  ...labelNames: Label[]
): Counter<Label> {
  return new Counter({ name, help, labelNames, registers: [registry] });
}

/** Registers a counter whose totals, by label value, are read on demand. */
export function counters(
  registry: Registry,
  name: string,
  help: string,
  label: string,
  read: () => Readonly<Record<string, number>>,
): void {
  const metric = new Counter({
    name,
    help,
    labelNames: [label],
    registers: [registry],
    collect() {
      metric.reset();
      for (const [value, count] of Object.entries(read())) metric.inc({ [label]: value }, count);
    },
  });
}
