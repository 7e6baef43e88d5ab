// Pid files. Process IDs are reused, so each file also records the process start time.
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { QedError, reasonOf } from '../../../src/core/base/errors.ts';
import { type Cluster } from './layout.ts';

const pidFileSchema = z.strictObject({ pid: z.number().int().min(1), began: z.string().min(1) });
type PidFile = z.output<typeof pidFileSchema>;

interface ProcessInfo {
  /** Process start time in the system's format; distinguishes reused process IDs. */
  readonly began: string;
  readonly isPaused: boolean;
}

function inspectPid(pid: number): ProcessInfo | undefined {
  return process.platform === 'linux' ? inspectWithProc(pid) : inspectWithPs(pid);
}

function inspectWithProc(pid: number): ProcessInfo | undefined {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    // The program name in parentheses can hold any characters. After it, the state is the first
    // field, and the start time is the twentieth.
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    const boot = readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim();
    return toProcessInfo(fields[0] ?? '', `${boot} ${fields[19] ?? ''}`);
  } catch {
    return undefined;
  }
}

function inspectWithPs(pid: number): ProcessInfo | undefined {
  try {
    const line = execFileSync('ps', ['-o', 'state=,lstart=', '-p', String(pid)], {
      encoding: 'utf8',
      stdio: ['ignore', 'pipe', 'ignore'],
    }).trim();
    return toProcessInfo(line, line.slice(line.indexOf(' ')).trim());
  } catch {
    return undefined;
  }
}

/** A zombie counts as ended. */
function toProcessInfo(state: string, began: string): ProcessInfo | undefined {
  return /^[ZX]/.test(state) ? undefined : { began, isPaused: /^[Tt]/.test(state) };
}

function readPidFile(path: string): PidFile | undefined {
  try {
    return pidFileSchema.parse(JSON.parse(readFileSync(path, 'utf8')));
  } catch {
    return undefined;
  }
}

/** Returns the process in the pid file if it is still running. */
export function findProcess(path: string): (ProcessInfo & { readonly pid: number }) | undefined {
  const marked = readPidFile(path);
  if (!marked) return undefined;
  const found = inspectPid(marked.pid);
  return found?.began === marked.began ? { ...found, pid: marked.pid } : undefined;
}

export function writePidFile(path: string, pid: number, flag: 'w' | 'wx'): void {
  writeFileSync(path, `${JSON.stringify({ pid, began: inspectPid(pid)?.began ?? 'ended' })}\n`, {
    flag,
    mode: 0o600,
  });
}

// --- cluster lock

/** Runs one command at a time, because two that start, stop or disturb nodes would interfere. */
export async function withClusterLock<Result>(
  { directory }: Cluster,
  work: () => Promise<Result>,
): Promise<Result> {
  const path = join(directory, 'lock');
  if (!findProcess(path)) rmSync(path, { force: true });
  try {
    writePidFile(path, process.pid, 'wx');
  } catch (cause) {
    if (!existsSync(path))
      throw new QedError('store-failed', `${path} cannot be written: ${reasonOf(cause)}`, { cause });
    throw new QedError('store-locked', `another qed cluster command is running in ${directory}`, {
      hint: `Wait for process ${readPidFile(path)?.pid ?? 'unknown'} to exit.`,
    });
  }
  try {
    return await work();
  } finally {
    rmSync(path, { force: true });
  }
}
