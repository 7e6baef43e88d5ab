// qed client info: shows node information. It is unverified, so confirm the vkey with the log
// operator.
import { UNVERIFIED } from '../cli/admin.ts';
import { formatJson, type Command } from '../cli/command.ts';
import { checkGivenTrust, connect, connectionOptions } from './connect.ts';

const options = { ...connectionOptions } as const;

export const info: Command<typeof options> = {
  command: 'info',
  describe: 'Show node information (unverified)',
  options,
  examples: [['$0 client info --json', 'for scripts']],
  async run(flags, context) {
    await checkGivenTrust(flags, context);
    // The response is unsigned, so the command works without a vkey.
    const { client } = await connect(
      { ...flags, verify: false, trust: undefined, heads: undefined, 'max-age': undefined },
      context,
    );
    const { all } = await client.info();
    if (flags.json) context.out(formatJson(all));
    else for (const [name, value] of Object.entries(all)) context.out(` ${name}: ${printable(value)}`);
    if (!flags.json) context.err(UNVERIFIED);
  },
};

function printable(value: unknown): string {
  const text = typeof value === 'string' ? value : JSON.stringify(value);
  return text.replace(/\p{Control}/gu, '?');
}
