// Quick tests against podman's socket, which the Debian package uses. engines.long.ts has the slower ones.
import { describe } from 'vitest'
import { PODMAN_NEEDS } from '../../support/containers.ts'
import { lacks } from '../../support/needs.ts'
import { testCheckProcesses, testFailedStart, testImageVolumes, testShellCommands, testUsage } from './engine-cases.ts'
import { useEngineHost } from './engine-host.ts'

describe.skipIf(lacks(...PODMAN_NEEDS))("podman's socket", () => {
  const host = useEngineHost("podman's socket")
  testImageVolumes(host)
  testShellCommands(host, ['chain'])
  testCheckProcesses(host)
  testFailedStart(host)
  testUsage(host)
})
