import { cursor, positive } from '../../input/values.ts'
import type { Group } from '../../spec.ts'
import { auditExport, auditList, auditVerify } from './log.ts'

export const AUDIT: Group = {
  name: 'audit',
  summary: 'Read and verify the tamper-evident audit logs of nodes',
  commands: [
    {
      usage: 'list [node]',
      summary: "List the newest entries of a node's audit log (default: this node)",
      flags: [
        { flags: '--since <entry>', help: 'only entries after this one, oldest first', parse: cursor },
        { flags: '--limit <n>', help: 'the maximum number of entries (default: 50)', parse: positive },
        { flags: '--kind <kind>', help: 'only this kind: plan-refused, permit-taken, taint, ...' },
      ],
      example: `fleetctl audit list beta --kind plan-refused
    the plans that beta refused, each with its reason`,
      load: async () => auditList,
    },
    {
      usage: 'verify [node]',
      summary: 'Check that audit logs have not been altered (default: all members)',
      flags: [{ flags: '--file <file>', help: 'check an exported log instead; needs no daemon' }],
      example: `fleetctl audit verify
    exits with 1 and names the node and entry if a log was changed, lacks entries or contradicts its signed heads`,
      load: async () => auditVerify,
    },
    {
      usage: 'export [node]',
      summary: "Print a node's raw audit log, with a hash and a JSON object on each line",
      example: `fleetctl audit export beta > beta.audit
    fleetctl audit verify --file beta.audit`,
      load: async () => auditExport,
    },
  ],
}
