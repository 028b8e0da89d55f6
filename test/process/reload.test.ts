import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { stringify } from 'yaml'
import { GAUGED, gaugesOf } from '../soak/gauges.ts'
import { type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { eventually } from '../support/wait.ts'

let place: Sandbox
beforeAll(async () => {
  place = await sandbox()
})
afterAll(() => place.close())

/** Writes the configuration file, sends SIGHUP and returns the resulting log message. */
async function reload(daemon: Daemon, text: string): Promise<string> {
  const before = daemon.log().length
  writeFileSync(join(place.dir, `${daemon.name}.yaml`), text)
  daemon.kill('SIGHUP')
  return eventually('the log to speak of the reload', () => {
    const line = daemon
      .log()
      .slice(before)
      .split('\n')
      .find(text => /"msg":"(configuration reloaded|the configuration was not reloaded)[^\n]*\}$/.test(text))
    return line === undefined ? undefined : (JSON.parse(line) as { msg: string }).msg
  })
}

it('SIGHUP reloads handlers and tags, logs which changes need a restart, and rejects invalid config', async () => {
  const daemon = await place.start({ name: 'n0', init: true })
  const joined = join(place.dir, 'joined')
  const settings = { eventHandler: [`member-join=cat >> ${joined}`], tag: { role: 'db' }, mdns: false, lanOnly: true }
  await daemon.ctl('tags', '--set', 'by=hand')

  expect(await reload(daemon, stringify(settings))).toBe(
    'configuration reloaded; changed: tag, eventHandler; needs a restart: lanOnly',
  )
  expect(await daemon.json('info')).toMatchObject({ tags: { role: 'db', by: 'hand' } })

  expect(await reload(daemon, stringify({ ...settings, tag: {}, eventHandler: ['member-joined=./x'] }))).toMatch(
    /remains in effect: .*n0\.yaml:\d+: eventHandler\.0: event handler .*"member-joined" is not an event type; expected member-join/,
  )
  expect(await daemon.json('info')).toMatchObject({ tags: { role: 'db', by: 'hand' } })

  const { token } = await daemon.json<{ token: string }>('invite', '--ttl', '1h')
  await place.start({ name: 'n1', join: [token] })
  await eventually('the handler to be told of n1', () => existsSync(joined) && readFileSync(joined, 'utf8') !== '')
  expect(readFileSync(joined, 'utf8')).toBe('n1\t127.0.0.1\t\t\n')

  expect(await reload(daemon, stringify({}))).toBe(
    'configuration reloaded; changed: tag, eventHandler; needs a restart: nothing',
  )
  expect(await daemon.json('info')).toMatchObject({ tags: { by: 'hand' } })
  expect(daemon.process.exitCode).toBe(null)
  expect(await (await daemon.restart()).json('info')).toMatchObject({ tags: { by: 'hand' } })
})

it('the daemon garbage-collects its JavaScript heap on SIGUSR2', async () => {
  const daemon = await place.start({ name: 'n2', init: true, within: GAUGED })
  // `gaugesOf` sends SIGUSR2 and waits until the garbage collection count rises.
  const { heap } = await gaugesOf(daemon)
  expect(heap).toBeGreaterThan(1024 * 1024)
})
