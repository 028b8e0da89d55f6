import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { probeEngine } from '../../../../../daemon/host/drivers/container/find-engine.ts'
import { assertCanJoinNetwork } from '../../../../../daemon/host/drivers/container/networks.ts'
import { workspace } from '../../../../cli/images/build/support.ts'

async function joinWith(host: object): Promise<void> {
  const [bin, info] = [workspace(), { version: { Version: '4.3.1' }, host }]
  writeFileSync(join(bin, 'podman'), `#!/bin/sh\necho '${JSON.stringify(info)}'\n`, { mode: 0o755 })
  vi.stubEnv('PATH', bin)
  assertCanJoinNetwork(await probeEngine('podman').finally(() => vi.unstubAllEnvs()))
}

test('the private network needs a podman that runs as root and uses netavark', async () => {
  await expect(joinWith({ networkBackend: 'netavark' })).resolves.toBeUndefined()
  await expect(joinWith({ networkBackend: 'netavark', security: { rootless: true } })).rejects.toThrow('runs as root')
  for (const host of [{ networkBackend: 'cni' }, {}]) await expect(joinWith(host)).rejects.toThrow('install netavark')
})
