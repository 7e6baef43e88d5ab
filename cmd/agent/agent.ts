// qed agent: independent processes that verify a log. Each subcommand is in agent/.
import { alertsOption } from './flags.ts';
import { auditorCommand } from './auditor.ts';
import { monitorCommand } from './monitor.ts';
import { publisherCommand } from './publisher.ts';
import { status } from './status.ts';
import { type CommandNode } from '../cli/command.ts';
import { SUMMARIES } from '../cli/summaries.ts';

export const agentCommand: CommandNode = {
  command: 'agent',
  describe: SUMMARIES.agent,
  commands: [monitorCommand, publisherCommand, auditorCommand, status],
  options: alertsOption,
};
