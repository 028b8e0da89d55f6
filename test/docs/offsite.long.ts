import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { office } from '../support/hosts.ts'
import { lacks } from '../support/needs.ts'
import { eventually } from '../support/wait.ts'
import { follow } from './follow.ts'
import { mustType, needsOf, setUp, setupOf } from './setup.ts'

const guide = readFileSync(resolve(import.meta.dirname, '../../docs/guides/offsite.md'), 'utf8')
const setup = setupOf(guide)!

// `rclone serve s3` needs rclone 1.65, which is newer than Debian 12's.
test.skipIf(lacks(...needsOf(setup)))('a new fleet, and restic alone, restore from S3 by the guide', async () => {
  const hosts = await office([...setup.fleet!, ...setup.hosts!])
  onTestFinished(hosts.close)
  const storage = hosts.computers.get('storage')!
  const rclone = execFileSync('sh', ['-c', 'command -v rclone'], { encoding: 'utf8' }).trim()
  await mustType(
    storage,
    `mkdir s3; ${rclone} serve s3 s3 --addr :9000 --auth-key backup,from-your-provider >s3.log 2>&1 &`,
  )
  await eventually('the S3 server', () => mustType(storage, 'curl --silent http://storage:9000/'))
  await setUp(hosts, setup)
  expect(await follow(guide, hosts.computers)).toBeGreaterThan(0)
})
