import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { probeEngine } from '../../../../../daemon/host/drivers/container/find-engine.ts'
import { workspace } from '../../../../cli/images/build/support.ts'

// test/packaging/shutdown.long.ts shows the slice's effect under a real systemd.

test.each([
  { cgroupManager: 'systemd', rootless: false, slice: 'system.slice' },
  { cgroupManager: 'cgroupfs', rootless: false, slice: undefined },
  { cgroupManager: 'systemd', rootless: true, slice: undefined },
])(
  "moves podman's containers only out of the system's machine.slice: %o",
  async ({ cgroupManager, rootless, slice }) => {
    const bin = workspace()
    const info = { version: { Version: '4.3.1' }, host: { cgroupManager, security: { rootless } } }
    writeFileSync(join(bin, 'podman'), `#!/bin/sh\necho '${JSON.stringify(info)}'\n`, { mode: 0o755 })
    vi.stubEnv('PATH', bin)
    onTestFinished(() => void vi.unstubAllEnvs())
    expect((await probeEngine('podman')).slice).toBe(slice)
  },
)
