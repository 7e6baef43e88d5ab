// qed agent: independent processes that verify a log. Each subcommand is in agent/.
import { type Argv } from 'yargs';
import { alertsOption } from './flags.ts';
import { addAuditor } from './auditor.ts';
import { addMonitor } from './monitor.ts';
import { addPublisher } from './publisher.ts';
import { addStatus } from './status.ts';
import { type ProcessContext } from '../cli/process-context.ts';

export function addAgent(main: Argv, context: ProcessContext): Argv {
  return main.command('agent', 'Run a verification agent, or show its status', (agent) => {
    agent.options(alertsOption);
    addMonitor(agent);
    addPublisher(agent);
    addAuditor(agent);
    addStatus(agent, context);
    return agent.demandCommand(1);
  });
}
