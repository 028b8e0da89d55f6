import { X509Certificate } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { sandbox } from '../support/daemons.ts'
import { lacks } from '../support/needs.ts'
import { createWorld, NAMESPACES } from '../support/netns.ts'
import { hostAt } from './bridge-hosts.ts'
import { addressOf, on } from './support.ts'

test.skipIf(lacks(...NAMESPACES))("the certificate of an API on 0.0.0.0 is valid for the host's address", async () => {
  const world = createWorld()
  const box = await sandbox()
  onTestFinished(() => box.close().finally(() => world.close()))
  const token = join(box.dir, 'token')
  writeFileSync(token, 'a1b2c3d4'.repeat(8), { mode: 0o600 })
  const host = on(hostAt(world, world.lan(), 0, () => {}))
  const flags = ['--api', '0.0.0.0:7981', '--api-token-file', token]
  const { dir } = await box.start({ ...host, flags })
  expect(new X509Certificate(readFileSync(join(dir, 'api-cert.pem'))).checkIP(addressOf(0))).toBe(addressOf(0))
})
