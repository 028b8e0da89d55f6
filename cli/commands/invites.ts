import { reason } from '../input/values.ts'
import type { Group } from '../spec.ts'

export const INVITES: Group = {
  name: 'invites',
  summary: 'List and revoke invites',
  commands: [
    {
      usage: 'list',
      summary: 'List invites, with their state and the hosts that each admitted',
      example: `fleetctl invites list
    only an invite whose state is "open" admits new hosts`,
      load: async () => (await import('../trust/invites/list.ts')).list,
    },
    {
      usage: 'revoke <invite>',
      summary: 'Keep new hosts from joining with an invite. Those that have joined stay',
      flags: [{ flags: '--reason <text>', help: 'the reason, visible to all members', parse: reason }],
      example: `fleetctl invites revoke 3f9a1c0b77de --reason "pasted into a ticket"
    INVITE is an id, an id prefix or the token itself; this cannot be undone`,
      load: async () => (await import('../signing/index.ts')).inviteRevoke,
    },
  ],
}
