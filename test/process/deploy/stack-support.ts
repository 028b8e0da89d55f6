import { join } from 'node:path'
import { expect } from 'vitest'
import { stringify } from 'yaml'
import { PATIENT, writeFiles } from './fleet.ts'

export type Fleetctl = (...args: string[]) => Promise<{ code: number | null; stdout: string; stderr: string }>

export async function outputOf(run: ReturnType<Fleetctl>): Promise<string> {
  const { code, stdout, stderr } = await run
  expect(code, stdout + stderr).toBe(0)
  return stdout
}

export async function refusalOf(run: ReturnType<Fleetctl>): Promise<string> {
  const { code, stdout, stderr } = await run
  expect(code, stdout + stderr).not.toBe(0)
  return stderr
}

/** Returns a function that writes the deploy file of a program below `root`, and returns its directory. */
export const programApp =
  (root: () => string) =>
  (stack: string | undefined, name: string, run: object = {}, more: object = {}): string => {
    const file = { name, stack, source: '.', run: { command: 'exec sleep 600', ...run }, rollout: PATIENT, ...more }
    return writeFiles(join(root(), `${stack}.${name}`), { 'deploy.yaml': stringify(file) })
  }
