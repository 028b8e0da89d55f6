import { expect, onTestFinished, test } from 'vitest'
import type { InviteView } from '../../../protocol/index.ts'
import { BUILD_TIMEOUT_MS, buildOldRelease, OLD_FLEETCTL, OLD_FLEETD } from '../../compat/old-build.ts'
import { operator } from '../../compat/support.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { expiryOf, findings, invite, lists, stop } from './support.ts'

const WAIT = { timeout: 60_000, interval: 500 }

async function newSandbox(): Promise<Sandbox> {
  const box = await sandbox()
  onTestFinished(box.close)
  return box
}
const issue = (daemon: Daemon, ...flags: string[]) => daemon.json<{ token: string; id: string }>('invite', ...flags)
const invitesOf = async (daemon: Daemon) => (await daemon.json<{ invites: InviteView[] }>('invites', 'list')).invites
const stateOf = async (daemon: Daemon, id: string) => (await invitesOf(daemon)).find(each => each.id === id)?.state

async function expectJoinError(daemon: Daemon, token: string, why: RegExp): Promise<void> {
  expect((await daemon.ctl('join', token)).stderr).toMatch(why)
  expect(daemon.log()).toMatch(why)
  expect(await findings(daemon, 'fleet')).toMatch(why)
}

test('rejects used, revoked and expired invites with a reason, even after a restart', async () => {
  const box = await newSandbox()
  let a = await box.start({ name: 'a', init: true })
  const [once, leaked, brief] = [await issue(a, '--once'), await issue(a), await invite(a, '1s')]
  const b = await box.start({ name: 'b', join: [once.token] })
  await lists(a, 'a:alive', 'b:alive')
  expect((await b.ctl('invites', 'revoke', leaked.id.slice(0, 6))).stdout).toMatch(/is revoked\n/)
  await expect.poll(() => stateOf(a, leaked.id), WAIT).toBe('revoked')
  const { id } = await b.json<{ id: string }>('info')
  await stop(b, 'SIGTERM')
  a = await a.restart()

  const c = await box.start({ name: 'c' })
  await expiryOf(brief)
  await expectJoinError(c, brief, /invite (has )?expired.*this host's clock/s)
  await expectJoinError(c, once.token, /single-use, and a different host has already used it/)
  await expectJoinError(c, leaked.token, /revoked this node's invite/)
  await c.json('join', await invite(a))

  // Host `b` has been down since before `a` restarted, so `a` can list it only by ID, not by name.
  expect((await a.ctl('invites', 'revoke', once.token)).stdout).toContain(`keep their access: ${id}`)
  await b.restart()
  await lists(a, 'a:alive', 'b:alive', 'c:alive')
  expect((await a.ctl('invites', 'list')).stdout).toMatch(new RegExp(`${once.id.slice(0, 12)} +revoked .* once +b\n`))
  expect(await findings(a, 'invites')).toBe('')
  expect((await a.ctl('invites', 'revoke', '0'.repeat(12))).stderr).toContain('no invite has the id')
  expect((await a.ctl('invites', 'revoke', 'web')).code).toBe(2)
})

test('the join error reports clock skew if a member with a wrong clock rejects the invite', async () => {
  const box = await newSandbox()
  const a = await box.start({ name: 'a', init: true })
  const token = await invite(a)
  const ahead = 'data:text/javascript,const{now}=Date;Date.now=()=>now()+3*36e5'
  await a.restart({ within: [process.execPath, '--import', ahead] })
  await expectJoinError(await box.start({ name: 'b' }), token, /clocks is wrong \(the member's is 3 hours ahead\)/)
})

test('doctor reports a single-use invite that two partitioned members both accepted', async () => {
  const box = await newSandbox()
  const [a, b] = (await box.fleet(2)) as [Daemon, Daemon]
  await lists(a, 'n0:alive', 'n1:alive')
  const { token } = await issue(a, '--once')
  await stop(b, 'SIGKILL')
  const x = await box.start({ name: 'x' })
  await x.json('join', token)
  await Promise.all([stop(a, 'SIGTERM'), stop(x, 'SIGKILL')])
  const other = await b.restart()
  await (await box.start({ name: 'y' })).json('join', token)
  await a.restart()
  await expect.poll(() => findings(other, 'invites'), WAIT).toMatch(/single-use, but 2 hosts used it/)
})

test(
  'lists and revokes invites from fleetd 0.1',
  async () => {
    await buildOldRelease()
    const box = await newSandbox()
    const old = await box.start({ name: 'old', init: true, program: OLD_FLEETD })
    const { token } = await operator(OLD_FLEETCTL, box, old).json<{ token: string }>('invite')
    const [a, b] = [await box.start({ name: 'a', join: [token] }), await box.start({ name: 'b', join: [token] })]
    await lists(a, 'a:alive', 'b:alive', 'old:alive')
    const listed = await invitesOf(a)
    expect(listed.map(({ hosts }) => hosts.map(({ name }) => name))).toEqual([['old'], ['a', 'b']])

    expect(await a.ctl('invite', '--once')).toMatchObject({ code: 5, stderr: expect.stringContaining('0.1 on old') })
    expect(await old.ctl('invite')).toMatchObject({ code: 0, stderr: '' })
    expect((await old.ctl('invites', 'list')).stderr).toContain('too old')
    expect((await a.ctl('invites', 'revoke', token)).stderr).toMatch(/warning: .*upgrade old/)
    await expect.poll(() => stateOf(b, listed[1]!.id), WAIT).toBe('revoked')
    await box.start({ name: 'late', join: [token] })
    await expect
      .poll(() => findings(a, 'invites'), WAIT)
      .toMatch(/late joined with .* after it was revoked.*0\.1 on old/s)
    await lists(old, 'a:alive', 'b:alive', 'late:alive', 'old:alive')
    expect(old.log()).not.toMatch(/invalid fleet document|"level":(50|"error")/)
  },
  BUILD_TIMEOUT_MS + 240_000,
)
