// Checks for every deployment: each command and flag must exist, and each secret must reach only
// the services that need it.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { run } from '../../cmd/main.ts';
import { type Workload } from './harness/deployment.ts';
import { captureOutput } from '../fixtures/capture-output.ts';
import { type Test } from '../fixtures/prerequisites.ts';
import { ROOT } from '../project/sources.ts';

export function read(name: string): string {
  return readFileSync(join(ROOT, 'deploy', name), 'utf8');
}

/** The options of a command, read from its help. */
export async function optionsOf(command: string): Promise<ReadonlySet<string>> {
  const help = await captureOutput(async () =>
    expect(await run([...command.split(' '), '--help'])).toBeUndefined(),
  );
  expect(help).toMatch(new RegExp(`qed ${command}(?: \\[query..\\])?\n`));
  return new Set(Array.from(help.matchAll(/--([\w-]+)/g), ([, name]) => name!));
}

/** Read by the commands that an operator runs in a node's container, not by the node. */
const FOR_EXEC = ['QED_ENDPOINT', 'QED_MGMT_ENDPOINT', 'QED_TRUST'];

const commandOf = ({ args }: Workload): string => args.slice(0, args[0] === 'agent' ? 2 : 1).join(' ');

export function testDeployment(its: Test, parts: () => readonly Workload[]): void {
  its('runs three nodes, a store and the three agents, with options that exist', async () => {
    const found = parts();
    expect(found.map(commandOf).sort()).toEqual([
      ...['agent auditor', 'agent monitor', 'agent publisher'],
      ...['start', 'start', 'start', 'store'],
    ]);
    const known = new Map<string, ReadonlySet<string>>();
    for (const one of found) {
      const command = commandOf(one);
      if (!known.has(command)) known.set(command, await optionsOf(command));
      const flags = one.args.filter((word) => word.startsWith('--')).map((word) => word.slice(2));
      const variables = Object.keys(one.env)
        .filter((name) => name.startsWith('QED_') && !FOR_EXEC.includes(name))
        .map((name) => name.slice(4).toLowerCase().replaceAll('_', '-'));
      const unknown = [...flags, ...variables].filter((name) => !known.get(command)!.has(name));
      expect([one.name, unknown]).toEqual([one.name, []]);
      expect(flags.length).toBeGreaterThan(2);
    }
  });

  its('gives commands in a node its data, keys and trust file, and lets it confirm the agents', () => {
    for (const { args, env } of parts().filter((one) => commandOf(one) === 'start')) {
      expect(env).toMatchObject({
        QED_PATH: '/data',
        QED_PRIVATE_KEY: '/keys/log_key.pem',
        XDG_CONFIG_HOME: '/tmp',
      });
      expect(env['QED_TRUST']).toMatch('/trust.txt');
      const peers = args.filter((_, at) => args[at - 1] === '--gossip-join-addr').join();
      expect(peers).toMatch(/:8400,.*auditor:8100,.*monitor:8200,.*publisher:8300/);
    }
  });

  its('creates the log with the audit preset', () => {
    for (const { env } of parts().filter((one) => commandOf(one) === 'start'))
      expect(env['QED_PRESET']).toBe('audit');
  });

  its('gives the nodes a public listener, and has them record who reads', () => {
    for (const { args } of parts().filter((one) => commandOf(one) === 'start'))
      expect([args[args.indexOf('--public-addr') + 1], args.includes('--log-access')]).toEqual([
        ':8880',
        true,
      ]);
  });

  its('gives every agent a state directory, so that it resumes after a restart', () => {
    for (const { args } of parts().filter((one) => one.args[0] === 'agent'))
      expect(args.join(' ')).toContain('--state-dir /data ');
  });

  its('exposes log secrets only to nodes, and the store key only to other services', () => {
    for (const one of parts()) {
      const secrets = Object.values(one.env).filter((value) => /^\$QED_\w+_KEY$/.test(value));
      const isNode = commandOf(one) === 'start';
      const readKey = commandOf(one) === 'agent auditor' ? ['$QED_AUDITOR_KEY'] : [];
      expect([one.name, secrets]).toEqual([
        one.name,
        [isNode ? '$QED_API_KEY' : '$QED_STORE_KEY', ...readKey],
      ]);
      const isPrivate = (file: string): boolean => !file.endsWith('/trust.txt');
      expect([one.name, one.keyFiles.filter(isPrivate).length]).toEqual([one.name, isNode ? 1 : 0]);
    }
  });
}
