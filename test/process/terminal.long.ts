import fastStringWidth from 'fast-string-width'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { TREE } from '../../cli/program.ts'
import { FLEETCTL, fleetctl } from '../support/daemons.ts'
import { openPty, type Pty } from '../support/pty.ts'
import { eventually } from '../support/wait.ts'
import { type BusyFleet, busyFleet, GROUP, NEWER } from './busy-fleet.ts'

// Runs every read-only command against real daemons: in terminals of 80 and 200 columns, with NO_COLOR, in a pipe and
// as JSON.

let fleet: BusyFleet
beforeAll(async () => {
  fleet = await busyFleet()
})
afterAll(() => fleet?.box.close())

const ESCAPE = '\u001b'

interface Reading {
  readonly args: () => readonly string[]
  /** The fields that the JSON output must have. For line-delimited output, these are the fields of one line. */
  readonly json: readonly string[]
  /** The command's text output is a table. */
  readonly table?: true
  /** Terminals get a separate, more detailed view than pipes. */
  readonly view?: true
  /** The header has fewer columns in a narrow terminal. */
  readonly shortHead?: true
  /** The exit code, if the command reports a problem. */
  readonly code?: number
}

const of =
  (...args: string[]) =>
  (): readonly string[] =>
    args
const group = ['--group', GROUP]
const MEMBER =
  'members[0].id name addrs status class zone group tags epoch layers[0].layer layers[0].version layers[0].digest layers[0].state layers[0].progress health taint rttMs'
    .split(' ')
    .map((field, at) => (at === 0 ? field : `members[0].${field}`))
const STATUS =
  'group generation phase image target total ok failed pending permits[0].token permits[0].node permits[0].since waves reason'.split(
    ' ',
  )

/** Every read-only command, by name. */
const READING: Readonly<Record<string, Reading>> = {
  members: { args: of('members'), json: MEMBER, table: true },
  services: { args: of('services'), json: ['services[0].service', 'services[0].health'], table: true },
  rtt: { args: () => ['rtt', fleet.fixed], json: ['rttMs', 'measured'] },
  info: { args: of('info'), json: ['id', 'name', 'fleet', 'addresses', 'version'] },
  // doctor exits with 1 because one host in the test fleet has failed.
  doctor: { args: of('doctor'), json: ['problems', 'warnings', 'findings[0].run', 'good[0].check'], code: 1 },
  version: { args: of('version'), json: ['fleetctl', 'fleetd'] },
  tags: { args: of('tags'), json: ['tags.rack'] },
  events: { args: of('events'), json: ['cursor', 'ltime', 'name', 'payload', 'authorName'], shortHead: true },
  query: { args: of('query', '_ping', '--timeout', '1s'), json: ['type'] },
  reachability: { args: of('reachability', '--timeout', '1s'), json: ['expected', 'reached', 'missing'] },
  divergence: { args: of('divergence'), json: ['layers[0].stragglers', 'unknown'] },
  drift: { args: () => ['drift', fleet.fixed], json: ['layers[0].marks[0].reason'], code: 1 },
  why: { args: () => ['why', fleet.fixed], json: ['causes[0].steps[0].text'] },
  'image list': {
    args: of('image', 'list'),
    json: ['images[0].digest', 'images[0].name'],
    table: true,
    shortHead: true,
  },
  ps: { args: of('ps'), json: ['instances[0].name'], table: true },
  status: { args: of('status'), json: ['apps'] },
  alerts: { args: of('alerts'), json: ['alerts'] },
  top: { args: of('top'), json: ['hosts[0].disks'] },
  'notify list': { args: of('notify', 'list'), json: ['targets'] },
  jobs: { args: of('jobs', 'app', ...group), json: ['jobs'] },
  'data list': { args: of('data', 'list', 'app', ...group), json: ['repositories', 'kept'] },
  'secret list': { args: of('secret', 'list', ...group), json: ['secrets'] },
  promises: { args: of('promises'), json: ['promises'] },
  'image inspect': { args: of('image', 'inspect', NEWER), json: ['manifest.labels.team', 'digest'] },
  'image diff': { args: of('image', 'diff', NEWER, NEWER), json: ['changes', 'total', 'lacking.bytes'] },
  'image peers': { args: of('image', 'peers', NEWER), json: ['peers[0].name'], table: true },
  'image verify': { args: of('image', 'verify', NEWER), json: ['chunks', 'damaged'] },
  'image gc': { args: of('image', 'gc', '--dry-run'), json: ['used', 'quota', 'free'] },
  'rollout status': { args: of('rollout', 'status', ...group), json: STATUS, view: true },
  'rollout list': { args: of('rollout', 'list'), json: STATUS.map(field => `rollouts[0].${field}`), table: true },
  'rollout history': {
    args: of('rollout', 'history', ...group),
    json: ['generations[0].phase', 'generations[0].reason'],
    table: true,
  },
  'rollout explain': { args: () => ['rollout', 'explain', fleet.fixed], json: ['reason'] },
  'ledger show': { args: of('ledger', 'show', GROUP), json: ['voters[0].name', 'epoch', 'permits[0].token'] },
  'hotfix list': { args: of('hotfix', 'list'), json: ['hotfixes[0].mark.reason'], table: true },
  'evidence list': { args: of('evidence', 'list'), json: ['evidence[0].digest'], table: true },
  'evidence get': { args: () => ['evidence', 'get', fleet.evidence], json: ['digest', 'evidence.reason'] },
  'audit list': { args: of('audit', 'list'), json: ['entries[0].seq', 'entries[0].text'], table: true },
  'audit verify': { args: of('audit', 'verify'), json: ['logs[0].entries', 'logs[0].problems'] },
  'policy show': { args: of('policy', 'show'), json: ['fleet', 'policy.version'] },
  'key show': { args: of('key', 'show'), json: ['publicKey'] },
  'invites list': { args: of('invites', 'list'), json: ['invites[0].id'], table: true },
  'context list': { args: of('context', 'list'), json: ['contexts[0].name', 'contexts[0].api'], table: true },
}

/** The commands that this file does not run, because they change state or print output for parsing or copying. */
const OTHERS =
  'deploy scale move restart rollback undeploy logs run exec stop start ui init invite join leave revoke force-leave event monitor taint report completion shutdown upgrade|host add|invites revoke|context add add-host rm rm-host use|secret set import apply rm|notify add test remove|data approve delete export import restore snapshot verify|image build sign fetch replicate export import pin unpin rm|rollout start approve pause resume promote abort undo|node write-off readmit drain undrain replace consent|ledger recover|hotfix start extend clear|audit export|policy edit apply approve|key new'
    .split('|')
    .flatMap((words, at) => {
      const [first, ...rest] = words.split(' ')
      return at === 0 ? [first!, ...rest] : rest.map(name => `${first} ${name}`)
    })

test('every fleetctl command is listed in this test file', () => {
  const first = (usage: string): string => usage.split(' ')[0]!
  const all = [
    ...TREE.commands.map(({ usage }) => first(usage)),
    ...TREE.groups.flatMap(({ name, commands }) => commands.map(({ usage }) => `${name} ${first(usage)}`)),
  ]
  expect([...Object.keys(READING), ...OTHERS].sort()).toEqual(all.sort())
})

const connection = (): string[] => ['--api', `unix:${fleet.first.socket}`, '--key', fleet.box.operatorKey]
const inPipe = (args: readonly string[]) => fleetctl([...connection(), ...args], { HOME: fleet.box.dir })
const quoted = (word: string): string => `'${word.replaceAll("'", "'\\''")}'`

function open(args: readonly string[], columns: number, env: NodeJS.ProcessEnv = {}): Pty {
  // Progress and hints go to standard error, which is not under test.
  return openPty(`${[process.execPath, FLEETCTL, ...connection(), ...args].map(quoted).join(' ')} 2>/dev/null`, {
    columns,
    env: { HOME: fleet.box.dir, ...env },
  })
}

interface Shown {
  readonly code: number | null
  readonly raw: string
  readonly lines: string[]
}

async function inTerminal(args: readonly string[], columns: number, env: NodeJS.ProcessEnv = {}): Promise<Shown> {
  const pty = open(args, columns, env)
  const code = await pty.ended()
  return { code, raw: pty.raw(), lines: linesOf(pty) }
}

const linesOf = (pty: Pty): string[] => pty.text().replaceAll('\r', '').trimEnd().split('\n')

/**
 * Returns the lines wider than `columns`. Commands and single long words, such as digests, are exempt because they must
 * stay in one piece for copying.
 */
const tooWide = (lines: readonly string[], columns: number): string[] =>
  lines.filter(line => fastStringWidth(line) > columns && /\S\s+\S/.test(line) && !isCommand(line))
const isCommand = (line: string): boolean => /^ +(fleetctl|systemctl|ss|on \S+:) /.test(line)

/** Reports adjacent table columns that are not separated by a two-space gutter in every row. */
function unaligned(lines: readonly string[]): string[] {
  const [head = '', ...others] = lines
  const rows = others.filter(line => !/^( {6}[a-z]| {8}\S)/.test(line))
  const heads = [...head.matchAll(/\S+(?: \S+)*/g)]
  return heads.slice(1).flatMap((next, at) => {
    const [from, to] = [heads[at]!.index + heads[at]![0].length, next.index]
    for (let place = from; place + 2 <= to; place++)
      if (rows.every(row => row.slice(place, place + 2).trim() === '')) return []
    return [`no gutter between ${heads[at]![0]} and ${next[0]}`]
  })
}

/** Matches output that changes between runs, such as durations and sizes. */
const PASSING = /\d (ms|[KMGT]iB)|for \d|within|\d+ms$|\d[sm]$|signed checkpoint|open link|last at|entries/
/**
 * Removes whitespace and lowercases the text for comparisons. Case is ignored because a narrow terminal prints the
 * names of wrapped columns in lowercase.
 */
const squeezed = (text: string): string => text.replaceAll(/\s/g, '').toLowerCase()
/** The parts of the piped output that the terminal does not show in full. */
const lost = (piped: string, lines: readonly string[]): string[] =>
  piped
    .split('\n')
    .flatMap(line =>
      line
        .trim()
        .split(/ {2,}/)
        .map(part => (/^ {6}[a-z]/.test(line) ? part.replace(COLUMN_NAME, '') : part)),
    )
    .filter(part => part !== '-' && !PASSING.test(part) && !squeezed(lines.join('')).includes(squeezed(part)))
/**
 * Matches the column name that a narrow terminal prints before a value wrapped below its row. A wider terminal prints
 * that name in the table header instead.
 */
const COLUMN_NAME = /^(kept by|last broken|extra hosts|[a-z]+) /

/**
 * Runs a command in a pipe and in a terminal. Tries again if a second piped run shows that the fleet changed meanwhile,
 * as it does when a warning about load clears.
 */
async function inPipeAndTerminal(args: readonly string[], columns: number) {
  for (let attempt = 1; ; attempt++) {
    const piped = await inPipe(args)
    const shown = await inTerminal(args, columns)
    const isUnchanged = lost(piped.stdout, [(await inPipe(args)).stdout]).length === 0
    if (isUnchanged || attempt === 5) return { piped, shown }
  }
}

function at(value: unknown, path: string): unknown {
  return path
    .split(/[.[\]]+/)
    .filter(Boolean)
    .reduce<unknown>((from, key) => (from as Record<string, unknown> | undefined)?.[key], value)
}

describe.each(Object.entries(READING))('fleetctl %s', (_, { args, json, table, view, shortHead, code = 0 }) => {
  test('prints no escape codes and truncates nothing when piped', async () => {
    const piped = await inPipe(args())
    expect(piped.code, piped.stderr).toBe(code)
    expect(piped.stdout).not.toContain(ESCAPE)
    expect(piped.stdout).not.toContain('…')
    if (table === true) expect(unaligned(piped.stdout.trimEnd().split('\n'))).toEqual([])
  })

  test.each([80, 200])('fits a terminal of %i columns without dropping content', async columns => {
    const { piped, shown } = await inPipeAndTerminal(args(), columns)
    const said = shown.lines.join('\n')
    expect(shown.code, said).toBe(code)
    expect(tooWide(shown.lines, columns), said).toEqual([])
    expect(said).not.toContain('…')
    if (view !== true)
      expect(lost(shortHead === true ? piped.stdout.replace(/^.*\n/, '') : piped.stdout, shown.lines), said).toEqual([])
    if (table === true) expect(unaligned(shown.lines), said).toEqual([])
  })

  test('does not print escape codes to a terminal when NO_COLOR is set', async () => {
    expect((await inTerminal(args(), 80, { NO_COLOR: '1' })).raw).not.toContain(ESCAPE)
    expect((await inTerminal(['--no-color', ...args()], 80)).raw).not.toContain(ESCAPE)
  })

  test('JSON output has the required fields, and stays valid in a terminal', async () => {
    const piped = await inPipe(['--format', 'json', ...args()])
    const values = piped.stdout
      .trimEnd()
      .split('\n')
      .map(line => JSON.parse(line) as unknown)
    for (const field of json) expect(at(values[0], field), `${field} of ${piped.stdout}`).toBeDefined()
    const shown = await inTerminal(['--format', 'json', ...args()], 80)
    expect(shown.raw).not.toContain(ESCAPE)
    for (const line of shown.lines) expect(() => JSON.parse(line)).not.toThrow()
  })
})

test('members shows alive in green and failed in red in a colour terminal', async () => {
  const { raw } = await inTerminal(['members'], 200)
  expect(raw).toContain(`${ESCAPE}[32malive${ESCAPE}[39m`)
  expect(raw).toContain(`${ESCAPE}[31mfailed${ESCAPE}[39m`)
})

describe('streaming commands', () => {
  test.each([80, 200])(
    'members --watch, monitor and a live rollout fit %i columns, and end with Ctrl-C',
    async columns => {
      for (const [args, seen] of [
        [['members', '--watch'], /gateway-gdansk-wisloujscie-04/],
        [['rollout', 'status', ...group, '--watch'], /reason: prices/],
        [['monitor'], /event .*prices/s],
      ] as const) {
        const pty = open(args, columns)
        try {
          await eventually(
            `${args.join(' ')} to show something`,
            async () => {
              if (args[0] === 'monitor') await fleet.first.ctl('event', 'prices', 'of the new season, '.repeat(12))
              return seen.test(pty.text())
            },
            { seconds: 30, everyMs: 200 },
          )
          pty.type('\x03')
          expect(await pty.ended()).toBe(130)
          expect(tooWide(linesOf(pty), columns), args.join(' ')).toEqual([])
        } finally {
          pty.close()
        }
      }
    },
  )
})
