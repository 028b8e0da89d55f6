// Describes the keys of fleetd.yaml. A key that is also a flag takes its description from --help.
import * as z from 'zod'
import { ALL_OPTIONS, type Option } from '../../../daemon/config/options.ts'
import { configSchema } from '../../../daemon/config/schema.ts'
import { LIMITS } from '../../../protocol/index.ts'
import { DRIVERS } from './drivers.ts'
import { describeKeys } from './from-zod.ts'
import { CHECK, SERVICE } from './run.ts'
import type { Key, Note, Notes } from './types.ts'

const TLS = CHECK.tls as Note

const PROMISE: Notes = {
  ...CHECK,
  tls: {
    ...TLS,
    keys: { ...TLS.keys, ca: { ...(TLS.keys!.ca as Note), text: 'A PEM file with the only CAs to trust.' } },
  },
  exec: 'A shell command. The check passes on exit 0.',
  interval: 'The pause between two runs of the check.',
  ttl: 'The promise holds while `fleetctl report NAME` is run at least this often.',
  layer:
    'The layer of this file whose program keeps the promise. The promise is suspended until the layer has an image.',
  repair: {
    text: "A shell command that runs when the promise breaks, as the daemon's user in the data directory. It takes no permit, so it must not stop anything that still works.",
    keys: {
      run: 'The shell command. The check, not the exit code, decides whether it helped.',
      timeout: 'How long one attempt may take.',
      attempts: 'How often the repair is tried. The count starts again once the promise has held for five minutes.',
      backoff: 'The pause after the first attempt. It doubles each time, up to an hour.',
    },
  },
  replace: 'Reinstall `layer` from its image if no repair helps.',
}

const ONLY_IN_FILE: Notes = {
  layers: {
    text: `The replaceable parts of this host, by name: at most ${LIMITS.layers}. Apps from \`fleetctl deploy\` need no entry. If one has an entry, the host takes the release's files and ignores its run settings.`,
    keys: DRIVERS,
  },
  services: {
    text: `Up to ${LIMITS.services} services that this host announces over DNS and the API. A name has at most 63 lower-case letters, digits and dashes.`,
    keys: {
      ...SERVICE,
      layer:
        "The layer of this file that offers the service. The service shares the layer's health, and is withdrawn while the layer is replaced.",
    },
  },
  promises: {
    text: `Up to ${LIMITS.promises} conditions that this host checks and repairs by itself, named like services. Each has exactly one of \`http\`, \`tcp\`, \`exec\` and \`ttl\`. A promise never decides a rollout.`,
    keys: PROMISE,
  },
}

/** Replacement descriptions for keys whose --help text makes sense only for the command-line flag. */
const REWORDED: Notes = {
  tag: `Up to ${LIMITS.tags} tags of this node, by which placements and queries select hosts. A key has at most ${LIMITS.tagKey} characters, and a value ${LIMITS.tagValue}.`,
  releases: {
    text: 'Run the apps that `fleetctl deploy` sends to the group. With `false`, the host runs only its own `layers`.',
    default: '`true` for a new data directory',
  },
  agentLayer: {
    text: 'Let `fleetctl upgrade` replace this daemon, if `fleetd-launcher` started it.',
    default: '`true`',
  },
  releaseUsers: {
    text: 'The only users that deployed programs may run as, besides `auto`. `root` also lets containers mount paths of the host, and have other [power over it](../guides/containers.md#power-over-the-host).',
    default: 'any user but root and those with a privileged group, such as `docker` or `sudo`',
  },
  network: {
    text: 'The [private network](../guides/private-network.md), which a host joins once its group has an app there.',
    keys: {
      range:
        'The addresses of the private network. Every host of a group needs the same range, and takes 256 addresses for each 15 apps.',
      port: { text: "WireGuard's UDP port.", default: 'the port in `listen`' },
      mtu: {
        text: 'The largest packet inside the tunnel.',
        default: "80 less than the default route's, and at most `1420`",
      },
    },
  },
  relay: 'Use and provide relays for members behind NAT. It is always off with `lanOnly`.',
}

const DEPENDS_ON_MACHINE: readonly string[] = ['dataDir', 'name', 'operatorKey', 'logFormat']

/** Splits a flag's help, such as "Set the zone (repeatable; default: none)", into a description and a default. */
function noteOf({ key, help }: Option): Note {
  const [, text = help, remark = ''] = /^(.*) \(((?:repeatable|default)[^()]*)\)$/.exec(help) ?? []
  const stated = /default: (.*)/.exec(remark)?.[1]
  const schema: unknown = Reflect.get(configSchema.shape, key)
  const isInSchema = !(schema instanceof z.ZodOptional) && !DEPENDS_ON_MACHINE.includes(key) && key !== 'interface'
  return { text: `${text}.`, ...(stated !== undefined && !isInSchema && { default: stated }) }
}

export function fleetdKeys(): Key[] {
  const options = ALL_OPTIONS.filter(({ flags }) => !flags.startsWith('--no-'))
  const fromHelp = Object.fromEntries(options.map(option => [option.key, noteOf(option)]))
  return describeKeys(configSchema.shape, { ...fromHelp, ...REWORDED, ...ONLY_IN_FILE })
}
