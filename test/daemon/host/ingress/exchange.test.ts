import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { issuerOf, openCertificates } from '../../../../daemon/host/ingress/index.ts'
import { seededRandom } from '../../../../protocol/index.ts'

const [OLD, NEW] = ['0', '1'].map(digit => ({ name: 'a.test', secret: digit.repeat(64), version: digit.repeat(64) }))
const ENTRY = { name: 'a.test', issuer: issuerOf(NEW) }

test.each([
  ['the same version of the secret', NEW, true],
  ['an earlier version', OLD, false],
  ['a wrong secret', { ...NEW, secret: 'guessed' }, false],
])("a host asks for a certificate's key with %s", async (_, order, getsKey) => {
  const handlers = new Map()
  let answered = false

  function open(self: string) {
    const dataDir = mkdtempSync(join(tmpdir(), 'certificates-'))
    onTestFinished(() => rmSync(dataDir, { recursive: true }))
    const request = async (peer: string, _service: string, body: Uint8Array) =>
      handlers
        .get(peer)(self, body)
        .finally(() => (answered = true))
    return openCertificates({
      dataDir,
      network: { self, request, serve: (_service: string, handler: unknown) => handlers.set(self, handler) },
      secrets: { stored: (_name: string, version: string) => [OLD, NEW].find(it => it.version === version)?.secret },
      hosts: () => ['holder'],
      knowsGroup: () => true,
      now: () => 0,
      random: seededRandom(1),
      log: console,
    } as never)
  }

  const [holder, asker] = [await open('holder'), await open('asker')]
  const certificate = { pem: 'KEY', notBefore: 0, notAfter: 1000 }
  await holder.answer('holder', { entry: { ...ENTRY, certificate, failure: null }, wantsLease: false })
  asker.maintain([{ ...ENTRY, generation: 1, canOrder: false, order }])
  await expect.poll(() => answered).toBe(true)
  await asker.stop()
  expect(asker.entry(ENTRY).certificate).toEqual(getsKey ? certificate : null)
})
