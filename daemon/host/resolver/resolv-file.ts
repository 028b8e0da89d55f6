import {
  chmodSync,
  type FSWatcher,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  watch,
  writeFileSync,
} from 'node:fs'
import { basename, dirname } from 'node:path'
import { nameServersIn, withoutResolver, withResolver } from './resolv-conf.ts'

/** How long the file must stay unchanged before it is edited, since a DHCP client may write it in several steps. */
const SETTLE_MS = 50
/** Like SETTLE_MS, for an empty file. The wait is longer because another program is probably about to fill the file. */
const EMPTY_SETTLE_MS = 1_000
/** How often to poll for changes that file watchers miss, for example when resolv.conf is a bind mount. */
const POLL_MS = 2_000

/** Keeps fleetd-resolver as the first name server in resolv.conf, even when other programs rewrite the file. */
export class ResolvFile {
  private text: string
  private readonly watchers = new Map<string, FSWatcher>()
  private poll: NodeJS.Timeout | undefined
  private settling: NodeJS.Timeout | undefined

  constructor(
    private readonly path: string,
    private readonly onError: (error: unknown) => void,
  ) {
    this.text = this.read()
  }

  nameServers(): string[] {
    return nameServersIn(this.text)
  }

  start(): void {
    this.poll = setInterval(() => this.check(), POLL_MS)
    this.check()
  }

  /** Takes the resolver out of the file again. */
  stop(): void {
    clearInterval(this.poll)
    clearTimeout(this.settling)
    for (const watcher of this.watchers.values()) watcher.close()
    this.change(this.read(), withoutResolver)
  }

  private check(): void {
    this.watch(this.path)
    this.watch(this.target() ?? this.path)
    clearTimeout(this.settling)
    const seen = this.read()
    const settle = (): void => {
      if (this.read() !== seen) return this.check()
      this.text = seen
      this.change(seen, withResolver)
    }
    this.settling = setTimeout(settle, seen === '' ? EMPTY_SETTLE_MS : SETTLE_MS)
  }

  /** Watches the directory, because most writers replace the file. */
  private watch(file: string): void {
    if (this.watchers.has(file)) return
    try {
      const watcher = watch(dirname(file), (_, name) => name === basename(file) && this.check())
      this.watchers.set(file, watcher.on('error', this.onError))
    } catch (error) {
      this.onError(error)
    }
  }

  private change(text: string, edit: (text: string) => string): void {
    const edited = edit(text)
    try {
      if (edited !== text) this.write(edited)
    } catch (error) {
      this.onError(error)
    }
  }

  /**
   * Writes the file. If it is a symlink, the link is preserved, because NetworkManager and resolvconf use the link's
   * target to decide whether they manage the file.
   */
  private write(text: string): void {
    const target = this.target()
    if (target === undefined) return writeFileSync(this.path, text, 'latin1')
    const draft = `${target}.fleetd-new`
    try {
      rmSync(draft, { force: true })
      writeFileSync(draft, text, { encoding: 'latin1', flag: 'wx' })
      chmodSync(draft, 0o644)
      renameSync(draft, target)
    } catch (error) {
      rmSync(draft, { force: true })
      // If the file is a mount point, as in a container, it cannot be replaced, so overwrite it in place.
      if ((error as NodeJS.ErrnoException).code !== 'EBUSY') throw error
      writeFileSync(target, text, 'latin1')
    }
  }

  private target(): string | undefined {
    try {
      return realpathSync(this.path)
    } catch {
      return undefined
    }
  }

  /** Reads the file as Latin-1, which preserves every byte. Like the C library, treats an unreadable file as empty. */
  private read(): string {
    try {
      return readFileSync(this.path, 'latin1')
    } catch {
      return ''
    }
  }
}
