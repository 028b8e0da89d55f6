import { collect, oneOf } from '../input/values.ts'
import type { Group, Spec } from '../spec.ts'

const load = () => import('./index.ts')

export const ALERTS: Spec = {
  usage: 'alerts',
  summary: 'List the open alerts, with their causes and remedies',
  flags: [{ flags: '--group <group>', help: 'only this group' }],
  example: 'fleetctl alerts',
  load: async () => (await load()).listAlerts,
}

export const NOTIFY: Group = {
  name: 'notify',
  summary: 'Send alerts to Slack, Discord, ntfy or a webhook',
  commands: [
    {
      usage: 'add [url]',
      summary: "Send the fleet's alerts to a URL, which is kept as a secret",
      flags: [
        {
          flags: '--as <form>',
          help: 'slack, discord, ntfy or json (default: that of the service in the URL, or else json)',
          parse: oneOf('slack', 'discord', 'ntfy', 'json'),
        },
        { flags: '--name <name>', help: 'the name of the target; an existing one is replaced (default: its form)' },
        { flags: '--group <group>', help: "send only this group's alerts (repeatable)", parse: collect },
        {
          flags: '--from <group>',
          help: 'let only the hosts of this group hold the URL and send (repeatable; default: every group with a host that is always on)',
          parse: collect,
        },
        {
          flags: '--allow-host <node>',
          help: 'also give the URL to a host that was invited without --group (repeatable)',
          parse: collect,
        },
      ],
      example: `fleetctl notify add
    asks for the URL without showing it, or reads it from standard input`,
      load: async () => (await load()).add,
    },
    {
      usage: 'list',
      summary: 'List the targets, who sends to them, and whether messages arrive',
      example: 'fleetctl notify list',
      load: async () => (await load()).list,
    },
    {
      usage: 'test [name]',
      summary: 'Have a host send a test message to one target, or to each',
      example: `fleetctl notify test slack
    exits with 1 if no host could send it`,
      load: async () => (await load()).test,
    },
    {
      usage: 'remove <name>',
      summary: 'Stop sending to a target, and delete its URL from the hosts',
      example: 'fleetctl notify remove slack',
      load: async () => (await load()).remove,
    },
  ],
}
