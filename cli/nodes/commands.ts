import { duration, reason } from '../input/values.ts'
import type { Flag, Group } from '../spec.ts'

const REASON: Flag = {
  flags: '--reason <text>',
  help: 'the reason, visible to all members',
  parse: reason,
  required: true,
}
const DETACH: Flag = { flags: '--detach', help: 'do not wait for it to finish' }

export const NODE: Group = {
  name: 'node',
  summary: 'Drain, reinstall or write off a node',
  commands: [
    {
      usage: 'drain <node>',
      summary: 'Take a host out of service for maintenance, until undrain',
      flags: [REASON, DETACH],
      example: `fleetctl node drain gamma --reason "new disk"
    stops traffic to gamma and runs its drain hooks; holds a permit until undrain, so it is refused if the budget is used up`,
      load: async () => (await import('../signing/index.ts')).drain,
    },
    {
      usage: 'undrain <node>',
      summary: 'Put a drained host back into service',
      flags: [{ flags: REASON.flags, help: 'a note for the audit log', parse: reason }, DETACH],
      example: `fleetctl node undrain gamma
    gamma releases its permit once its layers are healthy, then catches up on the rollouts that it missed`,
      load: async () => (await import('../signing/index.ts')).undrain,
    },
    {
      usage: 'replace <node>',
      summary: "Reinstall a host's images, within its group's budget",
      flags: [REASON, DETACH],
      example: `fleetctl node replace gamma --reason "behaves differently from its peers"
    the same as fleetctl taint gamma, but waits until the reinstall is done`,
      load: async () => (await import('../signing/index.ts')).replace,
    },
    {
      usage: 'consent <node>',
      summary: 'Allow a rollout to replace a host in a protected group',
      flags: [
        { flags: '--ttl <time>', help: 'how long the consent is valid (default: 24h; at most 31d)', parse: duration },
        { flags: REASON.flags, help: 'a note for the audit log', parse: reason },
      ],
      example: `fleetctl node consent gamma --ttl 2h
    valid for one rollout: the one that gamma is waiting in, or else the next; the policy lists the protected groups`,
      load: async () => (await import('../signing/index.ts')).consent,
    },
    {
      usage: 'write-off <node>',
      summary: 'Release the permit of a node that will not come back, and fence the node',
      flags: [{ flags: '--reason <text>', help: 'why the node is written off', parse: reason, required: true }],
      example: `fleetctl node write-off gamma --reason "disk died"
    only for a node that is permanently gone: it never gets a permit again, and can only join as a new node`,
      load: async () => (await import('../signing/index.ts')).writeOff,
    },
  ],
}
