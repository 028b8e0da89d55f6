import { type ChildProcess, spawn } from 'node:child_process'
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type Sandbox, sandbox } from '../support/daemons.ts'
import { lacks } from '../support/needs.ts'
import { freePort } from '../support/ports.ts'
import { type SerfResult, serf } from '../support/serf.ts'
import { eventually } from '../support/wait.ts'

// Runs the same handlers and commands on two Serf agents and two fleetd daemons, and compares the results. The known
// differences are listed in docs/reference/serf.md.

interface Run {
  readonly env: Record<string, string>
  readonly stdin: string
}
interface Side {
  readonly kind: 'serf' | 'fleetd'
  /** Runs a `serf` command against the node `a` or `b`. */
  on(node: string, ...command: string[]): Promise<SerfResult>
  /** The argument to `serf join` for joining node `a`. */
  readonly target: string
  killB(): void
}

const TAGS = ['role=web', 'aws:zone=eu-1a', 'k8s.io/role=node', 'note=tab\there']
const HANDLERS = [
  'member-join,member-update,member-leave,member-failed=sh "$RECORD" members',
  'user:=sh "$RECORD" user',
  'user:deploy,query:recorded=sh "$RECORD" named',
  '=sh "$RECORD" all',
  'query:echo=cat',
  'query:bare=printf "no newline"',
  'query:mute=true',
  'query:fail=echo lost; exit 3',
  'query:noisy=echo out; echo err >&2',
  'query:big=head -c 2000 /dev/zero | tr "\\0" x',
]
const RECORDER = `run="$RUNS/$SERF_SELF_NAME.$1.$(date +%s%N)"
{ env | grep ^SERF_; echo ---; cat; } > "$run.part" && mv "$run.part" "$run.done"`

let box: Sandbox
let sides: [Side, Side]
const agents: ChildProcess[] = []

const both = <T>(act: (side: Side) => Promise<T>): Promise<T[]> => Promise.all(sides.map(act))
/** Runs `act` against both Serf and fleetd, asserts that the results are equal, and returns the result. */
async function same<T>(act: (side: Side) => Promise<T>): Promise<T> {
  const [real, ours] = await both(act)
  expect(ours).toEqual(real)
  return real!
}

function runsOf({ kind }: Side, node: string, handler: string): Run[] {
  const files = readdirSync(join(box.dir, kind)).filter(file => file.startsWith(`${node}.${handler}.`))
  return files
    .filter(file => file.endsWith('.done'))
    .sort()
    .map(file => {
      const [env, stdin] = readFileSync(join(box.dir, kind, file), 'utf8').split('\n---\n')
      // Serf prints a member's tags in random order.
      const sorted = stdin!.replace(/(?<=\t)[^\t\n]*$/gm, tags => tags.split(',').sort().join(','))
      return { env: Object.fromEntries(env!.split('\n').map(line => line.split('='))), stdin: sorted }
    })
}
const ran = (side: Side, node: string, handler: string, wanted: (run: Run) => boolean): Promise<Run> =>
  eventually(`${side.kind} to run ${handler} on ${node}`, () => runsOf(side, node, handler).find(wanted), {
    seconds: 30,
    seen: () => runsOf(side, node, handler),
  })
const userEvent = (name: string) => (run: Run) => run.env.SERF_USER_EVENT === name
const about = (name: string, event: string) => (run: Run) =>
  run.env.SERF_EVENT === event && run.stdin.startsWith(`${name}\t`)

async function ask(side: Side, ...args: string[]) {
  const { code, stdout } = await side.on('a', 'query', '-format=json', '-timeout=2s', ...args)
  if (code !== 0) return { code }
  const { Acks, Responses } = JSON.parse(stdout)
  return { code, acks: (Acks ?? []).sort(), responses: Responses }
}

async function startSide(kind: Side['kind']): Promise<Side> {
  mkdirSync(join(box.dir, kind))
  const env = ['env', `RECORD=${join(box.dir, 'record.sh')}`, `RUNS=${join(box.dir, kind)}`]
  const dash = kind === 'serf' ? '-' : '--'
  const rpc: Record<string, string> = {}
  const on: Side['on'] = (node, command, ...args) => serf(rpc[node]!, command!, ...args)
  let target = ''
  let killB = (): void => undefined
  for (const name of ['a', 'b']) {
    rpc[name] = `127.0.0.1:${await freePort()}`
    const flags = [
      ...(name === 'a' ? TAGS : ['role=db']).flatMap(tag => [`${dash}tag`, tag]),
      ...HANDLERS.flatMap(handler => [`${dash}event-handler`, handler]),
    ]
    if (kind === 'serf') {
      const bind = `127.0.0.1:${await freePort()}`
      const own = [`-node=${name}`, `-bind=${bind}`, `-rpc-addr=${rpc[name]}`, '-profile=local']
      const agent = spawn('env', [...env.slice(1), 'serf', 'agent', ...own, ...flags], { stdio: 'ignore' })
      agents.push(agent)
      await eventually(`the agent ${name}`, async () => (await on(name, 'info')).code === 0)
      target ||= bind
      killB = () => void agent.kill('SIGKILL')
    } else {
      const daemon = await box.start({
        name,
        init: name === 'a',
        within: env,
        flags: [...flags, '--serf-rpc', rpc[name]],
      })
      target ||= (await daemon.json<{ token: string }>('invite')).token
      killB = () => daemon.kill('SIGKILL')
    }
  }
  return { kind, on, target, killB }
}

describe.skipIf(lacks('serf'))('parity between fleetd and a Serf agent', () => {
  beforeAll(async () => {
    box = await sandbox()
    writeFileSync(join(box.dir, 'record.sh'), RECORDER)
    sides = [await startSide('serf'), await startSide('fleetd')]
  })
  afterAll(async () => {
    for (const agent of agents) agent.kill('SIGKILL')
    await box?.close()
  })

  test("runs the member-join handler for the node's own join", async () => {
    const { env, stdin } = await same(side => ran(side, 'a', 'members', about('a', 'member-join')))
    expect(env).toMatchObject({ SERF_TAG_AWS_ZONE: 'eu-1a', SERF_TAG_K8S_IO_ROLE: 'node', SERF_SELF_ROLE: 'web' })
    expect(stdin).toBe('a\t127.0.0.1\tweb\taws:zone=eu-1a,k8s.io/role=node,note=tab\\there,role=web\n')
  })

  test('user event handlers get the same variables, Lamport times, input and filtering as under Serf', async () => {
    await same(async side => {
      for (const event of [['deploy', 'v1'], ['empty'], ['two words', 'ends\n']])
        await side.on('a', 'event', '-coalesce=false', ...event)
      await ran(side, 'a', 'user', userEvent('two words'))
      await ran(side, 'a', 'all', userEvent('two words'))
      await ran(side, 'a', 'named', userEvent('deploy'))
      return ['user', 'named', 'all'].map(handler => runsOf(side, 'a', handler))
    })
  })

  test('join -replay runs the handlers once for each past user event, even if the join is repeated', async () => {
    const names = await same(async side => {
      const joins = [await side.on('b', 'join', '-replay', side.target)]
      await ran(side, 'b', 'user', userEvent('two words'))
      joins.push(await side.on('b', 'join', '-replay', side.target))
      await side.on('a', 'event', 'later')
      await ran(side, 'b', 'user', userEvent('later'))
      return { joins, runs: runsOf(side, 'b', 'user') }
    })
    expect(names.runs.map(({ env }) => env.SERF_USER_EVENT)).toEqual(['deploy', 'empty', 'two words', 'later'])
  })

  test('reports joins and tag changes as Serf does', async () => {
    await same(side => ran(side, 'a', 'members', about('b', 'member-join')))
    await same(side => side.on('b', 'tags', '-set', 'aws:zone=eu-1b', '-delete', 'absent'))
    for (const node of ['a', 'b']) await same(side => ran(side, node, 'members', about('b', 'member-update')))
  })

  test('a query handler gets the same variables and input as under Serf', async () => {
    await same(side => ask(side, 'recorded', 'payload'))
    await same(side => ran(side, 'b', 'named', run => run.env.SERF_EVENT === 'query'))
  })

  test('info returns the same keys and values as Serf, except for implementation-specific values', async () => {
    const OWN = ['version', 'goroutines', 'max_procs', 'member_time', 'encrypted', 'health_score']
    await same(async side =>
      JSON.parse((await side.on('a', 'info', '-format=json')).stdout, (key, value) =>
        OWN.includes(key) || key.endsWith('_queue') ? typeof value : value,
      ),
    )
  })

  test.for([
    [['echo', 'hello'], ['a', 'b'], { a: 'hello\n', b: 'hello\n' }],
    [['-no-ack', 'bare'], [], { a: 'no newline', b: 'no newline' }],
    [['mute'], ['a', 'b'], {}],
    [['fail'], ['a', 'b'], {}],
    [['-tag', 'aws:zone=1b', 'echo', 'x'], ['b'], { b: 'x\n' }],
    [['-tag', 'k8s.io/role=^$', 'mute'], ['b'], {}],
    [['-node', 'b', '-node', 'unknown', 'mute'], ['b'], {}],
    [['-node', 'unknown', 'mute'], [], {}],
  ] as const)('query %j gets the same acks and responses as under Serf', async ([args, acks, responses]) => {
    expect(await same(side => ask(side, ...args))).toEqual({ code: 0, acks, responses })
  })

  test.for([
    ['members', '-tag', 'aws:zone=eu-1.'],
    ['members', '-tag', 'k8s.io/role=no'],
    ['members', '-tag', 'constructor='],
    ['members', '-status', 'alive', '-name', 'b'],
    ['members', '-name', '('],
    ['query', '_serf_conflict'],
    ['rtt', 'unknown'],
    ['join', '127.0.0.1:1'],
  ])('%s %s gives the same exit code and member list as under Serf', async command => {
    await same(async side => {
      const { code, stdout } = await side.on('a', ...command)
      return { code, listed: stdout.match(/^[ab](?= )/gm)?.sort() }
    })
  })

  test('intentionally differs from Serf in size limits, handler stderr and input validation', async () => {
    const codes = (...command: string[]) => both(async side => (await side.on('a', ...command)).code)
    const answers = (name: string) => both(async side => (await ask(side, '-node=a', name)).responses.a)
    expect(await answers('noisy')).toEqual(['out\nerr\n', 'out\n'])
    expect(await answers('big')).toEqual([undefined, 'x'.repeat(2000)])
    expect(await codes('event', 'large', 'x'.repeat(2000))).toEqual([1, 0])
    expect(await codes('force-leave', 'unknown')).toEqual([0, 1])
    expect(await codes('query', '-timeout=100ms', '-tag', 'role=(', 'mute')).toEqual([0, 1])
    expect(await codes('tags', '-set', 'two words=1')).toEqual([0, 1])
    const reserved = await both(async side => {
      for (const name of ['_reserved', 'last']) await side.on('a', 'event', '-coalesce=false', name)
      await ran(side, 'a', 'user', userEvent('last'))
      return runsOf(side, 'a', 'user').some(userEvent('_reserved'))
    })
    expect(reserved).toEqual([true, false])
  })

  test('reports failures and forced leaves as Serf does', async () => {
    await both(side => side.on('a', 'tags', '-delete', 'two words'))
    for (const side of sides) side.killB()
    await same(side => ran(side, 'a', 'members', about('b', 'member-failed')))
    await same(side => side.on('a', 'force-leave', 'b'))
    await same(side => ran(side, 'a', 'members', about('b', 'member-leave')))
  })
})
