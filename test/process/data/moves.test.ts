import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { FULL } from '../../support/full.ts'
import { lacks } from '../../support/needs.ts'
import { expectExit, IMPATIENT, webFleet } from '../deploy/fleet.ts'
import { appView, SOON } from '../placement/support.ts'
import { type JournalApp, journalApp } from './journal-app.ts'
import { dataOf, deployScript, processesOf, sh, succeeds } from './support.ts'

const ODD_FILES = `
mkdir -p odd/empty; cd odd
head -c 3M /dev/urandom > random; ln random hard; ln -s /etc/passwd link; mkfifo fifo
truncate -s 1G sparse; echo end >> sparse; echo x > "$(printf 'caf\\351')"
chmod 2750 empty; chmod 400 random; chown 1234:5678 sparse; touch -d '2001-02-03 04:05:06.789' sparse`
const SAVES_ON_EXIT = `trap 'echo saved > state; exit' TERM; sleep 3600 & wait`
const DESCRIBE = `cd "$1/odd"; find . -printf '%p %y %m %U:%G %n %T@ %l\\n' | LC_ALL=C sort | cat -v; cksum random; [ "$(du -k sparse | cut -f1)" -lt 1000 ]`

// The tests follow one app, in order.
describe('moving an app with its data', () => {
  let box: Sandbox
  let hosts: [Daemon, ...Daemon[]]
  let app: JournalApp
  const ctl = (...args: string[]) => succeeds(hosts[0], ...args)
  const hasData = (name: string, host: string) =>
    expect.poll(async () => (await appView(hosts[0], name)).data?.hosts, SOON).toEqual([host])
  const deployLate = (name: string, host: string) =>
    deployScript(box, hosts[0], `late-${name}`, SAVES_ON_EXIT, { placement: { hosts: [host], failover: 'never' } })
  beforeAll(async () => {
    box = await sandbox()
    hosts = await webFleet(box, 4)
    app = await journalApp(box, hosts, 'notes')
    expectExit(await app.deploy({ placement: { hosts: ['n1'] } }), 0)
  })
  afterAll(() => box.close())

  test('move loses no write, and keeps the old copy aside', async () => {
    await hasData('notes', 'n1')
    const output = await app.underLoad(() => ctl('move', 'notes', '--to', 'n2'))
    expect(output).toContain('notes moves with its data from n1 to n2')
    await app.isWholeOn(2)
    await hasData('notes', 'n2')
    expect(existsSync(dataOf(hosts[1]!, 'notes', 'journal'))).toBe(false)
    const [aside] = readdirSync(dataOf(hosts[1]!, '.aside'))
    expect(readFileSync(dataOf(hosts[1]!, '.aside', aside!, 'apps/notes/journal'), 'utf8')).toContain('write-')
    expect(await ctl('move', 'notes', '--to', 'n2')).toContain('nothing to do')
  })

  test('a deploy with a new release and another host moves the data back', async () => {
    const run = { ...app.run, env: { ...app.run.env, RELEASE: 2 } }
    expectExit(await app.underLoad(() => app.deploy({ run, placement: { hosts: ['n1'] } })), 0)
    await app.isWholeOn(1)
  })

  test('if the new release fails there, the old one runs on the new host', async () => {
    const run = { ...app.run, env: { ...app.run.env, BROKEN: 1 } }
    const result = await app.underLoad(() => app.deploy({ run, placement: { hosts: ['n3'] }, rollout: IMPATIENT }))
    expectExit(result, 3)
    await app.isWholeOn(3)
    expect((await appView(hosts[0], 'notes')).data?.problem).toContain('stays on n3')
  })

  test('preDeploy runs on the data that has moved', async () => {
    const preDeploy = 'test -s "$FLEET_DATA/journal" && touch "$FLEET_DATA/migrated"'
    expectExit(await app.deploy({ preDeploy, placement: { replicas: 1, hosts: ['n1', 'n2'] } }), 0)
    const [host] = await app.serving()
    await app.isWholeOn(host!)
    expect(existsSync(dataOf(hosts[host!]!, 'notes', 'migrated'))).toBe(true)
  })

  test.each([
    [['--to', 'n9'], /n9/],
    [['--to', 'n0', '--from', 'n3'], /it does not run on n3/],
  ])('move %j is refused', async (flags, message) => {
    const result = await hosts[0].ctl('move', 'notes', ...flags)
    expect(result.code).not.toBe(0)
    expect(result.stderr).toMatch(message)
  })

  test.skipIf(lacks('root'))('owners, modes, times, links, holes and names that are not UTF-8 move too', async () => {
    expectExit(
      await deployScript(box, hosts[0], 'odd', 'touch started', {
        run: { command: 'exec sleep 3600', user: 'auto', env: { D: '${FLEET_DATA}' } },
      }),
      0,
    )
    await sh(`cd "$1"; ${ODD_FILES}`, dataOf(hosts[1]!, 'odd'))
    await hasData('odd', 'n1')
    const before = await sh(DESCRIBE, dataOf(hosts[1]!, 'odd'))
    await ctl('move', 'odd', '--to', 'n0')
    expect(await sh(DESCRIBE, dataOf(hosts[0], 'odd'))).toBe(before)
  })

  test.runIf(FULL)('a program that has completed does not run again on its next host', async () => {
    const run = { command: 'echo ran >> "$FLEET_DATA/runs"', restart: 'never' }
    expectExit(await deployScript(box, hosts[0], 'seed', '', { run }), 0)
    await hasData('seed', 'n1')
    await ctl('move', 'seed', '--to', 'n0')
    expect(readFileSync(dataOf(hosts[0], 'seed', 'runs'), 'utf8')).toBe('ran\n')
  })

  test.runIf(FULL).each([
    ['move', () => hosts[0].ctl('move', 'late-move', '--to', 'n0')],
    ['deploy', () => deployLate('deploy', 'n0')],
  ])('%s takes along the first data that an app writes as it stops', async (name, moveIt) => {
    expectExit(await deployLate(name, 'n3'), 0)
    expectExit(await moveIt(), 0)
    expect(readFileSync(dataOf(hosts[0], `late-${name}`, 'state'), 'utf8')).toBe('saved\n')
  })

  test.runIf(FULL)('a deploy moves an app that keeps exiting, and starts its fix on the new host', async () => {
    const on = (host: string) => ({ placement: { hosts: [host], failover: 'never' }, rollout: IMPATIENT })
    expectExit(await deployScript(box, hosts[0], 'sick', '[ ! -e poison ]', on('n3')), 0)
    await sh('touch "$1"; kill $2', dataOf(hosts[3]!, 'sick', 'poison'), processesOf(hosts[3]!, 'sick').join(' '))
    await expect.poll(async () => (await appView(hosts[0], 'sick')).healthy, SOON).toBe(0)
    expectExit(await deployScript(box, hosts[0], 'sick', 'mv poison cured-on-$FLEET_NODE_NAME', on('n0')), 0)
    expect(readdirSync(dataOf(hosts[0], 'sick'))).toEqual(['cured-on-n0'])
  })

  test('a drain leaves the data where it is, unless it asks for a move', async () => {
    const [from] = await app.serving()
    await ctl('node', 'drain', `n${from}`, '--reason', 'new disk')
    await ctl('node', 'undrain', `n${from}`)
    await app.isWholeOn(from!)
    await app.underLoad(() => ctl('node', 'drain', `n${from}`, '--reason', 'new disk', '--with-data'))
    await app.isWholeOn(3 - from!)
    await ctl('node', 'undrain', `n${from}`)
  })

  test('leave moves the data first, also of an app that has not written any yet', async () => {
    const [from] = await app.serving()
    const deployCache = (...names: string[]) =>
      deployScript(box, hosts[0], 'cache', SAVES_ON_EXIT, {
        placement: { replicas: 1, failover: 'never', hosts: names },
      })
    expectExit(await deployCache(`n${from}`), 0)
    expectExit(await deployCache('n1', 'n2'), 0)
    expect(readdirSync(dataOf(hosts[from!]!, 'cache'))).toEqual([])

    await app.underLoad(() => succeeds(hosts[from!]!, 'leave'))
    await app.isWholeOn(3 - from!)
    await expect.poll(() => processesOf(hosts[3 - from!]!, 'cache'), SOON).not.toEqual([])
    expect(readFileSync(dataOf(hosts[3 - from!]!, 'cache', 'state'), 'utf8')).toBe('saved\n')
    expect(await succeeds(hosts[3 - from!]!, 'audit', 'list', '--kind', 'data')).toMatch(/took over notes/)
  })

  test.runIf(FULL)('leave says so if no host can take the data', async () => {
    const [from] = await app.serving()
    const result = await hosts[from!]!.ctl('leave')
    expect(result.stderr).toMatch(
      /the data of (cache, notes|notes, cache) has not moved to another host; keep this host's disk/,
    )
    expect(existsSync(join(dataOf(hosts[from!]!, 'notes'), 'journal'))).toBe(true)
  })
})
