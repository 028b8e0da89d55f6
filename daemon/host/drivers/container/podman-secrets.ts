// Gives a podman container the variables that fit neither its env file nor the client's environment. They stay in
// podman's secret store while the container exists, because `podman exec` reads them again.
import { readFile, rm, writeFile } from 'node:fs/promises'
import { sha256 } from '../../../../protocol/index.ts'
import { call, succeeds } from './engine.ts'

const PODMAN = { name: 'podman' } as const

export class PodmanSecrets {
  /** `file` records how many secrets exist, so that a container without any costs no call to podman. */
  constructor(
    private readonly container: string,
    private readonly file: string,
  ) {}

  /** Stores the values, and returns the flags that pass them. Writes nothing if podman has them already. */
  async provide(variables: Readonly<Record<string, string>>): Promise<string[]> {
    const values = Object.values(variables)
    const record = `${values.length} ${sha256(Buffer.from(JSON.stringify(values)))}`
    const names = this.names(values.length)
    const isStored =
      (await this.recorded()) === record && (await succeeds(call(PODMAN, ['secret', 'inspect', ...names])))
    if (!isStored) await this.remove()
    if (!isStored && values.length > 0) {
      await writeFile(this.file, record, { mode: 0o600 })
      for (const [at, name] of names.entries()) await this.create(name, values[at]!)
    }
    return Object.keys(variables).map((variable, at) => `--secret=${names[at]},type=env,target=${variable}`)
  }

  async remove(): Promise<void> {
    const record = await this.recorded()
    if (record === undefined) return
    for (const name of this.names(Number.parseInt(record, 10) || 0))
      await succeeds(call(PODMAN, ['secret', 'rm', name]))
    await rm(this.file, { force: true })
  }

  /** podman reads a value from standard input only if that is a pipe, and Node gives its children sockets. */
  private async create(name: string, value: string): Promise<void> {
    const source = `${this.file}.value`
    try {
      await writeFile(source, value, { mode: 0o600 })
      await call(PODMAN, ['secret', 'create', name, source])
    } finally {
      await rm(source, { force: true })
    }
  }

  private recorded(): Promise<string | undefined> {
    return readFile(this.file, 'utf8').catch(() => undefined)
  }

  /** podman 4 allows a name only 64 characters. */
  private names(count: number): string[] {
    const owner = sha256(Buffer.from(this.container)).slice(0, 32)
    return Array.from({ length: count }, (_, at) => `fleetd-${owner}-${at}`)
  }
}
