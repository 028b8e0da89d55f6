import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Sandbox, sandbox } from '../support/daemons.ts'

let place: Sandbox
beforeAll(async () => {
  place = await sandbox()
})
afterAll(() => place.close())

test('warns under systemd if the unit cannot reach the API', async () => {
  const warning = 'a reboot will not drain'
  const dir = join(place.dir, 'n0')
  const byHand = ['env', '-u', 'NOTIFY_SOCKET', `FLEETD_DATA_DIR=${dir}`]
  const unit = [...byHand, `NOTIFY_SOCKET=${place.dir}/notify`]
  // The sandbox moves the socket to api.sock.
  let daemon = await place.start({ name: 'n0', within: unit })
  expect(daemon.log()).toContain(warning)

  for (const options of [
    { within: byHand },
    { within: [...unit, `FLEETCTL_API=unix:${daemon.socket}`] },
    { within: unit, flags: ['--api', `unix:${dir}//fleetd.sock`] },
  ]) {
    daemon = await daemon.restart(options)
    expect(daemon.log()).not.toContain(warning)
  }
})
