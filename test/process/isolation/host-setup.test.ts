import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { sandbox } from '../../support/daemons.ts'
import { lacks, MOUNTS } from '../../support/needs.ts'

test.skipIf(lacks(...MOUNTS)).each([
  ['/usr/bin/setpriv', /warning isolation: .*can inherit files .*Install bash, util-linux/],
  ['/proc/sys/fs/protected_hardlinks', /warning isolation: fs.protected_hardlinks is off.*sysctl/],
])('doctor warns of weak isolation if %s is unusable or disabled', async (path, warning) => {
  const box = await sandbox()
  onTestFinished(() => box.close())
  const zero = join(box.dir, 'zero')
  writeFileSync(zero, '0\n')
  const within = ['unshare', '--mount', 'sh', '-c', `mount --bind ${zero} ${path} && exec "$@"`, 'sh']
  const host = await box.start({ name: 'n0', init: true, within })
  expect((await host.ctl('doctor')).stdout.replaceAll(/\s+/g, ' ')).toMatch(warning)
})
