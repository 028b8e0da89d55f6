import { collect, reason } from '../input/values.ts'
import { ledgerShow } from '../rollouts/status.ts'
import type { Group } from '../spec.ts'

export const LEDGER: Group = {
  name: 'ledger',
  summary: 'Inspect or recover the replicated record of which hosts may be down',
  commands: [
    {
      usage: 'show [group]',
      summary: "Show a group's voters, epoch and permits, read from a quorum",
      example: 'fleetctl ledger show web',
      load: async () => ledgerShow,
    },
    {
      usage: 'recover [group]',
      summary: 'Recover a ledger that has permanently lost a majority of its voters',
      flags: [
        {
          flags: '--lost <node>',
          help: 'a voter that will never come back; name every unreachable voter (repeatable)',
          parse: collect,
        },
        { flags: '--reason <text>', help: 'why the ledger is recovered', parse: reason, required: true },
        { flags: '--dry-run', help: 'show what would be signed, and change nothing' },
      ],
      example: `fleetctl ledger recover web --lost beta --lost gamma --reason "the rack burnt"
    without --lost, lists the unreachable voters; after recovery each host holds a permit until it confirms that it is in service`,
      load: async () => (await import('../signing/index.ts')).ledgerRecover,
    },
  ],
}
