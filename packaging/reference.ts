import { readFileSync, writeFileSync } from 'node:fs'
import { resolve } from 'node:path'
import * as z from 'zod'
import { EXIT_CODES } from '../cli/program.ts'
import { OPTIONS, variableOf } from '../daemon/config/options.ts'
import { layerSchema } from '../daemon/host/drivers/config.ts'
import { promisesSchema } from '../daemon/host/promises/config.ts'
import { servicesSchema } from '../daemon/host/services/config.ts'
import { ROUTES } from '../protocol/api/routes.ts'
import type { Route } from '../protocol/index.ts'
import { commands, globalFlags } from './commands.ts'
import { ROOT } from './project.ts'

// Writes docs/reference.md from the tables that the programs are built from. With --check it fails if the page is out of date.

export const FILE = resolve(ROOT, 'docs/reference.md')

/** The whole document. Throws when a key of the configuration has no meaning below. */
export function reference(): string {
  return [
    '# Reference',
    '',
    'Generated from the code by `npm run docs`. Examples are in the other documents.',
    '',
    '## fleetd',
    '',
    '`fleetd [--config FILE]... [FLAGS]`. Each setting is a flag, a key of the file and a variable; a flag wins over a variable, a variable over a file.',
    ...Object.entries(OPTIONS).flatMap(([heading, options]) => [
      '',
      `### ${heading}`,
      '',
      ...table(
        ['flag', 'key', 'variable', 'meaning'],
        options.map(({ flags, key, help }) => [code(flags), code(key), code(variableOf(key)), help]),
      ),
    ]),
    '',
    '## Settings that only the file has',
    '',
    'See [values](values.md) for durations, sizes and addresses.',
    '',
    ...layers(),
    '',
    'A service has:',
    '',
    ...keysOf(
      'services.NAME',
      memberOf(z.toJSONSchema(servicesSchema, { io: 'input', unrepresentable: 'any' })),
      LEAST.service,
    ),
    '',
    'A promise ([promises.md](promises.md)) has:',
    '',
    ...keysOf(
      'promises.NAME',
      memberOf(z.toJSONSchema(promisesSchema, { io: 'input', unrepresentable: 'any' })),
      LEAST.promise,
    ),
    '',
    '## fleetctl',
    '',
    'Every command takes these:',
    '',
    ...table(
      ['flag', 'meaning'],
      globalFlags().map(({ flags, help }) => [code(flags), help]),
    ),
    ...commands().flatMap(({ heading, commands }) => [
      '',
      `### ${heading}`,
      ...commands.flatMap(({ whole, summary, flags = [] }) => [
        '',
        `**\`fleetctl ${whole}\`** ${inCell(summary)}`,
        ...(flags.length === 0
          ? []
          : [
              '',
              ...table(
                ['flag', 'meaning'],
                flags.map(({ flags, help }) => [code(flags), help]),
              ),
            ]),
      ]),
    ]),
    '',
    '## Exit codes of fleetctl',
    '',
    ...table(['code', 'meaning'], Object.entries(EXIT_CODES)),
    '',
    '## The local API',
    '',
    'HTTP and JSON on the socket of `--api`. `GET /v1/openapi.json` describes requests and responses; errors are problem documents (RFC 9457). Streams use',
    'Server-Sent Events. There are also `/healthz`, `/readyz` and `/metrics` ([metrics.md](metrics.md)).',
    '',
    ...table(
      ['route', 'what', ''],
      Object.entries<Route>(ROUTES).map(([name, route]) => [
        code(name),
        route.summary,
        route.events !== undefined ? 'stream' : route.download === true ? 'bytes' : '',
      ]),
    ),
    '',
  ].join('\n')
}

/** The settings that all drivers share, and then each driver's own. */
function layers(): string[] {
  const drivers = (z.toJSONSchema(layerSchema, { io: 'input', unrepresentable: 'any' }) as Node).oneOf ?? []
  const [first, ...others] = drivers
  if (first === undefined) throw new Error('packaging/reference.ts finds no drivers')
  const isCommon = (key: string): boolean =>
    key !== 'driver' && others.every(({ properties }) => properties?.[key] !== undefined)
  const part = ({ properties = {}, ...schema }: Node, take: (key: string) => boolean): Node => ({
    ...schema,
    properties: Object.fromEntries(Object.entries(properties).filter(([key]) => take(key))),
  })
  return [
    'Every layer has:',
    '',
    ...keysOf('layers.NAME', part(first, isCommon), LEAST.layers.process),
    ...drivers.flatMap(driver => {
      const name = String(driver.properties?.driver?.const)
      return [
        '',
        `With the driver \`${name}\` ([drivers.md](drivers.md)):`,
        '',
        ...keysOf(
          'layers.NAME',
          part(driver, key => !isCommon(key)),
          LEAST.layers[name],
        ),
      ]
    }),
  ]
}

const CHECK = { name: 'it', tcp: '127.0.0.1:1' }
/** The smallest valid settings, parsed, which shows the defaults. */
const LEAST = {
  layers: Object.fromEntries(
    [
      { driver: 'process', command: ['it'] },
      { driver: 'container' },
      { driver: 'service', unit: 'it.service' },
      { driver: 'exec', switch: 'it' },
      { driver: 'machine', slots: ['/a', '/b'] },
      { driver: 'agent' },
      { driver: 'instance', launch: 'it', terminate: 'it' },
    ].map(least => [least.driver, layerSchema.parse({ ...least, checks: [CHECK] })]),
  ),
  service: servicesSchema.parse({ it: { port: 1, checks: [CHECK] } }).it,
  promise: promisesSchema.parse({ it: { tcp: CHECK.tcp } }).it,
}

interface Node {
  readonly type?: string
  readonly const?: unknown
  readonly enum?: readonly unknown[]
  readonly minimum?: number
  readonly maximum?: number
  readonly properties?: Readonly<Record<string, Node>>
  readonly required?: readonly string[]
  readonly items?: Node
  readonly additionalProperties?: Node | boolean
  readonly oneOf?: readonly Node[]
  readonly anyOf?: readonly Node[]
}

/** The meaning of each setting. `[]` marks a list's keys. A key that means something else in one place has its full path. */
const MEANINGS: Readonly<Record<string, string>> = {
  driver: 'how the layer is replaced',
  command: 'a list of the program and its arguments, or a command line for /bin/sh; run in the slot',
  user: 'USER or USER:GROUP to run as under a root daemon; for a container, a user inside it',
  writable: 'scratch paths in the slot that the program may write to',
  healthcheck: "false turns the image's HEALTHCHECK off",
  ports: 'published ports, as in a Compose file',
  volumes: 'mounted volumes, as in a Compose file',
  'checks[].tls.ca': 'for an https URL: a PEM file with the CAs to trust, absolute or relative to the slot',
  'checks[].tls.serverName': 'the name to send, and to expect in the certificate',
  'checks[].tls.skipVerify': 'accept any certificate',
  'tls.ca': 'for an https URL: a PEM file with the CAs to trust',
  'tls.serverName': 'the name to send, and to expect in the certificate',
  'tls.skipVerify': 'accept any certificate',
  env: 'environment variables for the program, its hooks and its checks',
  'hooks.ready':
    'shell command, run in the current slot before a permit is requested. Exit 0: go on; 75: busy, ask later; else it failed',
  'hooks.drain': 'shell command, run in the current slot before the program is stopped',
  'hooks.undrain': 'shell command that puts a drained program back in service; without it the program is restarted',
  'hooks.timeout': 'how long each hook may take',
  'checks[].name': 'its name in health reports and logs (default: its kind)',
  'checks[].http': 'URL; passes on a 2xx or 3xx response',
  'checks[].tcp': 'HOST:PORT: passes when a connection is accepted',
  'checks[].exec': 'shell command, run in the slot; passes on exit 0',
  'checks[].interval': 'from the end of one check to the start of the next',
  'checks[].timeout': 'how long one check may take',
  'checks[].failures': 'consecutive failures after which it is failing',
  'checks[].successes': 'consecutive successes after which it is passing',
  keep: 'how many earlier slots are kept for rollbacks',
  'drift.every': 'how often the slot is compared with its image',
  'drift.ignore': 'paths in the slot that the program may write to',
  maxAge: 'the slot is reinstalled from its image after this long',
  program: 'the path of fleetd in the slot',
  patience: "how long after the plan's `deadline` the old fleetd or system returns, if the new one does not decide",
  prepare: 'shell command, run in the new slot while the host is still in service',
  switch: 'shell command that activates the new slot, run under a permit after the drain; may be repeated',
  undo: 'the same for a rollback (default: `switch`)',
  booted: 'shell command that prints the digest of the image that has booted, or nothing for the installed system',
  slots: 'the two root partitions, each as `PARTLABEL=NAME`, `PARTUUID=ID` or a path',
  boot: '`systemd-boot`, or the commands `booted`, `try`, `commit` and `back` ([machines.md](machines.md#other-boot-loaders))',
  bootPartition: "where systemd-boot's entries are mounted (default: /efi, /boot/efi or /boot)",
  reboot: 'shell command that reboots the host',
  wholeHost:
    "false if `switch` leaves the host's other apps running, so that their budgets do not apply (default: true)",
  health: 'shell command, run in the current slot every second; passes on exit 0',
  launch: 'shell command that creates the host FLEET_HOST from the new slot; must be idempotent',
  terminate: 'shell command that destroys the host FLEET_HOST; must be idempotent',
  image: 'digest of the image that this host was created from, unless another host launched it',
  unit: 'the systemd unit that runs the program in the slot',
  scope: 'the systemd manager that has the unit',
  link: 'a symbolic link to the current slot (default: DATA_DIR/layers/NAME/current)',
  timeout: 'how long systemd may take to start or stop it',
  stopTimeout: 'how long the program has after its stop signal before SIGKILL',
  stopSignal: "the signal that asks the program to stop (default: a container image's STOPSIGNAL, or SIGTERM)",
  killMode: 'whether the stop signal goes to the main process of a program, or to all of them (default: `main`)',
  'resources.memory': 'the most memory that the program and its children may use, such as 512M',
  'resources.cpus': 'how many cores they may keep busy, such as 1.5',
  port: 'the port that it listens on',
  protocol: 'its transport protocol',
  layer: 'the layer whose health it inherits',
  weight: "this instance's share of the callers",
  'promises.NAME.http': 'URL; kept on a 2xx or 3xx response',
  'promises.NAME.tcp': 'HOST:PORT: kept when a connection is accepted',
  'promises.NAME.exec': 'shell command; kept on exit 0',
  'promises.NAME.ttl': 'kept while `fleetctl report NAME` is run at least this often',
  'promises.NAME.interval': 'from the end of one check to the start of the next',
  'promises.NAME.timeout': 'how long one check may take',
  'promises.NAME.failures': 'consecutive failures after which it is broken',
  'promises.NAME.successes': 'consecutive successes after which it is kept again',
  'promises.NAME.layer': 'the layer whose program keeps it',
  'promises.NAME.repair':
    'shell command, run when it is broken; by default `timeout` 60s, `attempts` 3 and `backoff` 10s',
  'promises.NAME.replace': "reinstall the layer's slot if no repair helps",
  drain: 'how long it is out of discovery before its program is stopped',
}

/** The keys of an object as a table, deeper ones by their path. */
function keysOf(prefix: string, schema: unknown, least: unknown): string[] {
  const rows: string[][] = []
  const walk = (path: string, node: Node, required: boolean, set: unknown): void => {
    if (node.properties !== undefined) {
      for (const [key, inner] of Object.entries(node.properties)) {
        const value = (set as Record<string, unknown> | undefined)?.[key]
        walk(path === '' ? key : `${path}.${key}`, inner, node.required?.includes(key) === true, value)
      }
      return
    }
    if (node.type === 'array' && node.items?.properties !== undefined)
      return walk(`${path}[]`, node.items, false, (set as unknown[] | undefined)?.[0])
    const meaning = MEANINGS[`${prefix}.${path}`] ?? MEANINGS[path]
    if (meaning === undefined) throw new Error(`packaging/reference.ts has no meaning for ${prefix}.${path}`)
    rows.push([code(`${prefix}.${path}`), kindOf(node), required ? 'required' : defaultOf(node, set), meaning])
  }
  walk('', schema as Node, false, least)
  return table(['key', 'value', 'default', 'meaning'], rows)
}

/** The schema of a record's values. */
const memberOf = (schema: unknown): unknown => (schema as Node).additionalProperties

function kindOf({ type, const: only, enum: values, minimum, maximum, items, anyOf }: Node): string {
  const parts = anyOf?.flatMap(({ properties = {} }) => Object.keys(properties).map(code)) ?? []
  if (parts.length > 0) return `text, or ${parts.slice(0, -1).join(', ')} and ${parts.at(-1)}`
  if (only !== undefined) return code(String(only))
  if (values !== undefined) return values.map(value => code(String(value))).join(', ')
  if (type === 'boolean') return '`true`, `false`'
  if (type === 'integer' || type === 'number') return `${minimum ?? ''} to ${maximum ?? ''}`
  if (type === 'array') return `list of ${items?.type ?? 'text'}s`
  return type === 'object' ? 'map of strings' : 'text'
}

function defaultOf({ type }: Node, value: unknown): string {
  if (value === undefined || value === CHECK.tcp) return ''
  // A string that is parsed into a number is a duration.
  if (typeof value === 'number' && type !== 'integer' && type !== 'number') return code(timeOf(value))
  return code(JSON.stringify(value))
}

/** Milliseconds in the largest unit that divides them. */
function timeOf(milliseconds: number): string {
  const units = [
    [3_600_000, 'h'],
    [60_000, 'm'],
    [1_000, 's'],
  ] as const
  const unit = units.find(([length]) => milliseconds % length === 0)
  return unit === undefined ? `${milliseconds}ms` : `${milliseconds / unit[0]}${unit[1]}`
}

const table = (heads: readonly string[], rows: readonly (readonly string[])[]): string[] =>
  [heads, heads.map(() => '---'), ...rows].map(cells => `| ${cells.map(inCell).join(' | ')} |`)

/** Escapes `|`, which ends a cell even in code, and `<`, which would start HTML. */
const inCell = (text: string): string => text.replaceAll(/(?<!\\)\|/g, '\\|').replaceAll(/<(?=[^`]*$)/g, '&lt;')

const code = (text: string): string => `\`${text}\``

if (import.meta.filename === process.argv[1]) {
  if (!process.argv.includes('--check')) writeFileSync(FILE, reference())
  else if (readFileSync(FILE, 'utf8') !== reference()) {
    process.stderr.write('docs/reference.md is out of date; run "npm run docs"\n')
    process.exitCode = 1
  }
}
