// A thread that runs the jobs of jobs.ts.
import { closeSync, openSync, readSync } from 'node:fs';
import { constants, setPriority } from 'node:os';
import { workerData } from 'node:worker_threads';
import { serve } from '../../../core/base/workers.ts';
import { isUnreadable } from '../disk.ts';
import { runJob } from './jobs.ts';
import type { ThreadData, ThreadJob, ThreadResult } from './threads.ts';

const { isBackground } = workerData as ThreadData;

try {
  // Only on Linux does a priority belong to the thread, and not to the process.
  if (isBackground && process.platform === 'linux') setPriority(constants.priority.PRIORITY_LOW);
} catch {
  // The process has a lower priority already, or may not change it.
}

serve(({ directory, name, input, cancelled }: ThreadJob): ThreadResult => {
  // A descriptor that stayed open would keep a purged file on the disk.
  const descriptors = new Map<string, number>();
  function read(file: string, position: number, length: number): Uint8Array | undefined {
    try {
      if (!descriptors.has(file)) descriptors.set(file, openSync(`${directory}/${file}`, 'r'));
      const bytes = Buffer.allocUnsafe(length);
      return bytes.subarray(0, readSync(descriptors.get(file)!, bytes, 0, length, position));
    } catch (error) {
      if (isUnreadable(error)) return undefined;
      throw error;
    }
  }
  function checkpoint(): void {
    if (Atomics.load(cancelled, 0) !== 0) throw new Error('cancelled');
  }
  try {
    return { output: runJob(name, input, { read, checkpoint }) };
  } catch (error) {
    // Not the message, which could quote a query or an event.
    const { code, name: kind } = error as NodeJS.ErrnoException;
    return { failure: `${name} failed with ${code ?? kind}` };
  } finally {
    for (const descriptor of descriptors.values()) closeSync(descriptor);
  }
});
