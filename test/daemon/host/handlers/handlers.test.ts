import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Logger } from 'pino'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { createEventBus, type EventBus } from '../../../../daemon/cluster/event-bus.ts'
import { QUEUE_LIMIT } from '../../../../daemon/host/handlers/handler.ts'
import { createHandlers, type EventHandlers, type HandlersConfig } from '../../../../daemon/host/handlers/index.ts'
import { parseHandlerSpec } from '../../../../daemon/host/handlers/spec.ts'
import type { MemberSnapshot } from '../../../../membership/index.ts'
import type { Millis, NodeId } from '../../../../protocol/index.ts'
import { eventually } from '../../../support/wait.ts'
import { eventLog, member, query, userEvent } from './support.ts'

let dir: string
let eventBus: EventBus
let files: Map<string, Uint8Array>
let warnings: string[]
let listed: MemberSnapshot[]
const running: EventHandlers[] = []

beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'fleetd-handlers-'))
  eventBus = createEventBus(error => {
    throw error
  })
  files = new Map()
  warnings = []
  listed = []
})
afterEach(async () => {
  writeFileSync(join(dir, 'go'), '')
  await Promise.all(running.splice(0).map(handlers => handlers.stop()))
  rmSync(dir, { recursive: true, force: true })
})

const note = (_: unknown, message = ''): void => void warnings.push(message)
const log = { debug: () => undefined, warn: note, error: note } as unknown as Logger

const configOf = (specs: string[], more: Partial<HandlersConfig> = {}): HandlersConfig => ({
  eventHandler: specs.map(parseHandlerSpec),
  handlerTimeout: 20_000,
  handlerConcurrency: 4,
  ...more,
})
const start = async (
  specs: string[],
  more: Partial<HandlersConfig> = {},
  broken?: () => boolean,
): Promise<EventHandlers> => {
  const handlers = await createHandlers({
    config: configOf(specs, more),
    eventBus,
    store: {
      readFile: async name => files.get(name),
      async writeDurably(name, bytes) {
        if (broken?.() === true) throw new Error('the disk is full')
        files.set(name, bytes)
      },
    },
    self: () => ({ id: 'me' as NodeId, name: 'me', class: 'cloud', group: 'web', zone: 'z1', tags: {} }),
    nameOf: () => undefined,
    members: () => listed,
    now: () => Date.now() as Millis,
    log,
  })
  running.push(handlers)
  return handlers
}
const linesOf = (name: string): string[] => {
  const path = join(dir, name)
  // Treat an empty file as having no lines, because the shell creates the file before the script writes to it.
  const text = existsSync(path) ? readFileSync(path, 'utf8').trimEnd() : ''
  return text === '' ? [] : text.split('\n')
}
const until = (name: string, lines: string[]): Promise<unknown> =>
  eventually(`${name} to hold ${lines}`, () => linesOf(name).length >= lines.length, {
    seen: () => linesOf(name),
  }).then(() => expect(linesOf(name)).toEqual(lines))
/** Returns a shell command that blocks until the test creates the file `go`. */
const held = (): string => `while [ ! -e ${dir}/go ]; do sleep 0.02; done`

describe('queries', () => {
  it("responds with the script's output, and sends no response if the script fails or prints nothing", async () => {
    const handlers = await start([
      'query:up=cat; echo "$SERF_QUERY_NAME"',
      'query:bad=echo x; exit 1',
      'query:mute=true',
    ])
    const queries = [query('up', 'how'), query('bad'), query('mute'), query('_up'), query('other')]
    for (const each of queries) eventBus.publish({ type: 'query', query: each })
    await eventually('three runs to have ended', () => handlers.stats().started === 3 && handlers.stats().running === 0)
    expect(queries.map(({ responses }) => responses.map(String))).toEqual([
      [String(Buffer.from('how\nup\n'))],
      ...[[], [], [], []],
    ])
    expect(handlers.stats()).toMatchObject({ failed: 1, timedOut: 0, dropped: 0 })
    expect(warnings).toEqual(['an event handler failed: exit 1'])
  })

  it('drops an expired query without running the handler', async () => {
    const handlers = await start([`query=echo ran >> ${dir}/ran`])
    eventBus.publish({ type: 'query', query: query('late', '', Date.now() - 1) })
    await eventually('it to be dropped', () => handlers.stats().dropped === 1)
    expect(linesOf('ran')).toEqual([])
  })
})

describe('event replay', () => {
  it('replays past events only once, even across a restart', async () => {
    const specs = [`user:deploy=cat >> ${dir}/ran`]
    const events = eventLog(() => eventBus)
    events.recall(userEvent(1, 'deploy', 'v1'))
    events.recall(userEvent(2, 'other', 'x'))
    const first = await start(specs)
    first.follow(events)
    events.fire(userEvent(3, 'deploy', 'v2'))
    await until('ran', ['v2'])
    first.replay()
    first.replay()
    await until('ran', ['v2', 'v1'])
    await first.stop()
    events.recall(userEvent(4, 'deploy', 'v0'))
    const second = await start(specs)
    second.follow(events)
    second.replay()
    await until('ran', ['v2', 'v1', 'v0'])
  })
})

describe('slow handlers', () => {
  it('a slow handler processes its events in order without delaying other handlers', async () => {
    await start([`query:slow=${held()}; cat >> ${dir}/slow`, `query=cat >> ${dir}/all`])
    const names = ['1', '2', '3', '4', '5']
    for (const name of names) eventBus.publish({ type: 'query', query: query('slow', name) })
    await until('all', names)
    expect(linesOf('slow')).toEqual([])
    writeFileSync(join(dir, 'go'), '')
    await until('slow', names)
  })

  it('kills a handler on timeout and continues with the next event', async () => {
    const handlers = await start([`query=read x; echo $x >> ${dir}/out; [ $x = 2 ] || sleep 600`], {
      handlerTimeout: 500,
    })
    for (const name of ['1', '2']) eventBus.publish({ type: 'query', query: query('q', name) })
    await until('out', ['1', '2'])
    expect(handlers.stats()).toMatchObject({ started: 2, timedOut: 1, failed: 1 })
  })

  it('drops and counts the oldest events when the queue is full, and warns once', async () => {
    const handlers = await start([`query=${held()}; cat >> ${dir}/out`], { handlerConcurrency: 1 })
    eventBus.publish({ type: 'query', query: query('q', 'first') })
    await eventually('the first to run', () => handlers.stats().running === 1)
    for (let i = 0; i < QUEUE_LIMIT + 3; i++) eventBus.publish({ type: 'query', query: query('q', `${i}`) })
    expect(handlers.stats()).toMatchObject({ queued: QUEUE_LIMIT, dropped: 3 })
    expect(warnings).toEqual([expect.stringMatching(/too slow: 256 events are queued/)])
    writeFileSync(join(dir, 'go'), '')
    await eventually('two runs', () => linesOf('out').length >= 2)
    expect(linesOf('out').slice(0, 2)).toEqual(['first', '3'])
  })

  it('limits the number of concurrent handlers', async () => {
    const specs = ['a', 'b', 'c', 'd'].map(name => `query=echo ${name} >> ${dir}/begun; ${held()}`)
    const handlers = await start(specs, { handlerConcurrency: 2 })
    eventBus.publish({ type: 'query', query: query('q') })
    await eventually('two to run', () => linesOf('begun').length === 2)
    expect(handlers.stats().running).toBe(2)
    writeFileSync(join(dir, 'go'), '')
    await eventually('all four to run', () => linesOf('begun').length >= 4)
    // The two scripts of each pair run at the same time, so either may write first.
    const begun = linesOf('begun')
    expect([begun.slice(0, 2).sort().join(''), begun.slice(2).sort().join('')]).toEqual(['ab', 'cd'])
  })
})

describe('member events', () => {
  it('batches member events and merges a tag update into the preceding join', async () => {
    await start([`member-join,member-failed=cat > ${dir}/x; echo "$FLEET_EVENT $FLEET_MEMBERS" >> ${dir}/out`])
    for (const name of ['a', 'b']) eventBus.publish({ type: 'members', event: 'join', members: [member(name)] })
    eventBus.publish({ type: 'members', event: 'update', members: [member('b', { tags: { k: 'v' } })] })
    eventBus.publish({ type: 'members', event: 'failed', members: [member('c')] })
    await until('out', ['member-join 2', 'member-failed 1'])
  })

  it('omits a member from a queued member-failed event if a new member has taken its name', async () => {
    await start([`member-failed=cut -f1 >> ${dir}/out`])
    const failed = ['web', 'db'].map(name => member(name, { status: 'failed' }))
    eventBus.publish({ type: 'members', event: 'failed', members: failed })
    listed = [...failed, member('web', { id: 'rebuilt' as NodeId })]
    await until('out', ['db'])
  })
})

describe('user events', () => {
  it('runs a handler once per event and in order, across restarts', async () => {
    const events = eventLog(() => eventBus)
    const spec = `user=cat >> ${dir}/out`
    const first = await start([spec])
    first.follow(events)
    events.fire(userEvent(1, 'a', '1'))
    events.fire(userEvent(2, '_internal', 'no'))
    events.fire(userEvent(3, 'b', '3'))
    await until('out', ['1', '3'])
    await first.stop()
    events.fire(userEvent(4, 'a', '4'))
    const second = await start([spec, `user:a=cat >> ${dir}/new`])
    second.follow(events)
    await until('out', ['1', '3', '4'])
    events.fire(userEvent(5, 'a', '5'))
    await until('out', ['1', '3', '4', '5'])
    // The newly added handler receives only the events that were fired after it was added.
    await until('new', ['5'])
  })

  it('coalesces a burst of events into one run with the last payload', async () => {
    const events = eventLog(() => eventBus)
    const handlers = await start([`user=cat >> ${dir}/out`])
    handlers.follow(events)
    for (let i = 1; i <= 5; i++) events.fire(userEvent(i, 'load', `${i}`, true))
    events.fire(userEvent(6, 'now', 'at once'))
    await until('out', ['5', 'at once'])
  })

  it('warns about events that expired from the log and resumes with later ones', async () => {
    const events = eventLog(() => eventBus)
    const spec = `user=cat >> ${dir}/out`
    const first = await start([spec])
    first.follow(events)
    events.fire(userEvent(1, 'a', '1'))
    await until('out', ['1'])
    await first.stop()
    for (const cursor of [2, 3, 4]) events.fire(userEvent(cursor, 'a', `${cursor}`))
    events.forget()
    const second = await start([spec])
    second.follow(events)
    await until('out', ['1', '4'])
    expect(warnings).toEqual([
      expect.stringMatching(/missed user events and will resume after event log position 3: they are kept no more/),
    ])
  })

  it('skips events from before the node joined', async () => {
    const events = eventLog(() => eventBus)
    const handlers = await start([`user=cat >> ${dir}/out`])
    handlers.follow(events)
    events.fire(userEvent(1, 'a', '1'))
    events.recall(userEvent(2, 'deploy', 'of last year'))
    events.fire(userEvent(3, 'a', '3'))
    await until('out', ['1', '3'])
  })

  it("a new handler's first queued event survives a restart", async () => {
    const events = eventLog(() => eventBus)
    const spec = `user=cat >> ${dir}/out`
    const first = await start([spec])
    first.follow(events)
    events.fire(userEvent(1, 'load', '1', true))
    await first.stop()
    expect(linesOf('out')).toEqual([])
    const second = await start([spec])
    second.follow(events)
    await until('out', ['1'])
  })

  it('does not report filtered-out events as missed when they expire', async () => {
    const events = eventLog(() => eventBus)
    const spec = `user:mine=cat >> ${dir}/out`
    const first = await start([spec, `user=cat >> ${dir}/all`])
    first.follow(events)
    events.fire(userEvent(1, 'mine', '1'))
    for (const cursor of [2, 3, 4]) events.fire(userEvent(cursor, 'other', `${cursor}`))
    await until('all', ['1', '2', '3', '4'])
    await first.stop()
    events.forget()
    const second = await start([spec])
    second.follow(events)
    events.fire(userEvent(5, 'mine', '5'))
    await until('out', ['1', '5'])
    expect(warnings).toEqual([])
  })

  it('does not replay events that fired while a handler was removed from the config', async () => {
    const events = eventLog(() => eventBus)
    const spec = `user:mine=cat >> ${dir}/out`
    const others = `user=cat >> ${dir}/all`
    const handlers = await start([spec, others])
    handlers.follow(events)
    events.fire(userEvent(1, 'mine', '1'))
    events.fire(userEvent(2, 'other', '2'))
    await until('out', ['1'])
    await until('all', ['1', '2'])
    handlers.configure(configOf([others]))
    events.fire(userEvent(3, 'mine', '3'))
    await until('all', ['1', '2', '3'])
    handlers.configure(configOf([spec, others]))
    events.fire(userEvent(4, 'mine', '4'))
    await until('out', ['1', '4'])
  })

  it('does not run a handler until its position in the event log can be saved to disk', async () => {
    const events = eventLog(() => eventBus)
    let broken = true
    const handlers = await start([`user=cat >> ${dir}/out`], {}, () => broken)
    handlers.follow(events)
    events.fire(userEvent(1, 'a', '1'))
    await eventually('the failure to be logged', () => warnings.some(text => /failed to handle user events/.test(text)))
    expect(linesOf('out')).toEqual([])
    broken = false
    await until('out', ['1'])
  })
})

it("keeps an unchanged handler's queue when other handlers are added or removed", async () => {
  const kept = `query=${held()}; cat >> ${dir}/kept`
  const handlers = await start([kept, `query=cat >> ${dir}/gone`])
  eventBus.publish({ type: 'query', query: query('q', '1') })
  await until('gone', ['1'])
  eventBus.publish({ type: 'query', query: query('q', '2') })
  await until('gone', ['1', '2'])
  handlers.configure(configOf([kept, `query=cat >> ${dir}/added`]))
  eventBus.publish({ type: 'query', query: query('q', '3') })
  await until('added', ['3'])
  writeFileSync(join(dir, 'go'), '')
  await until('kept', ['1', '2', '3'])
  expect(linesOf('gone')).toEqual(['1', '2'])
})
