// Makes glibc return a node's freed buffers to the system. By default, it keeps up to 200 MB of
// them for reuse, which takes a busy node on Node 24 beyond the smallest --memory.
//
// glibc reads its settings before any JavaScript runs. The image and the systemd unit set them. A
// node that lacks them executes itself again, in the same process. Node 20 cannot do that, but it
// needs less memory.

export const ALLOCATOR_ENV = {
  MALLOC_ARENA_MAX: '2',
  MALLOC_MMAP_THRESHOLD_: '1048576',
  MALLOC_TRIM_THRESHOLD_: '8388608',
};

export interface Process extends Pick<NodeJS.Process, 'platform' | 'execPath' | 'execArgv' | 'argv' | 'env'> {
  /** Set if the parent has opened a channel for messages. */
  readonly channel?: unknown;
  /** Since Node 22.15. */
  readonly execve?: (file: string, args: string[], env: NodeJS.ProcessEnv) => void;
}

/** `execve` closes all but the standard streams, also the pipe behind `-y <(get-key)`. */
function needsInheritedDescriptor({ channel, argv, env }: Process): boolean {
  return channel !== undefined || [...argv, ...Object.values(env)].some((text) => text?.includes('/fd/'));
}

/** Call this before any input is read: it may start the program again. The user's settings win. */
export function configureAllocator(process: Process): void {
  const { platform, execPath, execArgv, argv, env } = process;
  const isConfigured = Object.keys(ALLOCATOR_ENV).every((name) => name in env);
  if (platform !== 'linux' || isConfigured || needsInheritedDescriptor(process)) return;
  process.execve?.(execPath, [execPath, ...execArgv, ...argv.slice(1)], { ...ALLOCATOR_ENV, ...env });
}
