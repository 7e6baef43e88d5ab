import { type MemberRecord } from '../peers/members.ts';
import { createAdminCommands, type AdminCommandsOptions } from './admin-commands.ts';

it('refuses at once to transfer the leadership to a member that is not connected', async () => {
  const options: Partial<AdminCommandsOptions> = {
    ownId: 1,
    members: () => [{ id: 2, nodeId: 'dead' } as MemberRecord],
    leader: () => 'own',
    isConnected: () => false,
  };
  const { transferLeadership } = createAdminCommands(options as AdminCommandsOptions);
  await expect(transferLeadership('dead')).rejects.toThrow('dead is not connected');
});

it('refreshes the members before it ignores the removal of an unknown one', async () => {
  let polls = 0;
  const options: Partial<AdminCommandsOptions> = {
    // The first poll was already in progress when the member registered.
    members: () => (polls < 2 ? [] : [{ nodeId: 'new' } as MemberRecord]),
    poll: () => Promise.resolve(void (polls += 1)),
    confirmedView: () => undefined,
    failure: () => undefined,
  };
  const { remove } = createAdminCommands(options as AdminCommandsOptions);
  // Without a confirmed view, a removal that is attempted fails.
  await expect(remove('new')).rejects.toMatchObject({ code: 'no-leader' });
  await expect(remove('unknown')).resolves.toBeUndefined();
});
