// qed agent: independent processes that verify a log. Each subcommand is in agent/.
import { alertsOption } from './flags.ts';
import { auditorCommand } from './auditor.ts';
import { monitorCommand } from './monitor.ts';
import { publisherCommand } from './publisher.ts';
import { status } from './status.ts';
import { type CommandNode } from '../cli/command.ts';

export const agentCommand: CommandNode = {
  command: 'agent',
  describe: 'Run a verification agent, or show its status',
  commands: [monitorCommand, publisherCommand, auditorCommand, status],
  options: alertsOption,
};
