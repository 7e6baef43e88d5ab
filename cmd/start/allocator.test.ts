// When a node executes itself again. memory.extended.test.ts checks a real process.
import { ALLOCATOR_ENV, configureAllocator, type Process } from './allocator.ts';

function executions(changes: Partial<Process>): unknown[] {
  const calls: unknown[] = [];
  configureAllocator({
    platform: 'linux',
    execPath: '/bin/node',
    execArgv: ['--cpu-prof'],
    argv: ['/bin/node', '/bin/qed', 'start'],
    env: {},
    execve: (...call) => void calls.push(call),
    ...changes,
  });
  return calls;
}

it("repeats the command with the missing settings, and keeps the user's", () => {
  const env = { QED_MEMORY: '2G', MALLOC_ARENA_MAX: '8' };
  expect(executions({ env })).toEqual([
    ['/bin/node', ['/bin/node', '--cpu-prof', '/bin/qed', 'start'], { ...ALLOCATOR_ENV, ...env }],
  ]);
});

it.each<[string, Partial<Process>]>([
  ['has the settings', { env: ALLOCATOR_ENV }],
  ['runs on another system', { platform: 'win32' }],
  ['has a channel to its parent', { channel: {} }],
  ['gets its key through a pipe', { argv: ['/bin/node', '/bin/qed', 'start', '-y', '/dev/fd/63'] }],
  ['gets its passphrase through a pipe', { env: { QED_KEY_PASSPHRASE_FILE: '/proc/self/fd/3' } }],
])('leaves a process alone that %s', (_name, changes) => expect(executions(changes)).toEqual([]));
