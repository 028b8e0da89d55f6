import { posix } from 'node:path'
import { type Release, settings } from '../../../protocol/index.ts'

/** Returns a warning for each writable volume of the running release whose files the next release would not see. */
export function droppedVolumes(running: Pick<Release, 'run'> | undefined, next: Pick<Release, 'run'>): string[] {
  const kept = volumesOf(next).map(({ source }) => directoryOf(source))
  return volumesOf(running)
    .filter(({ source, options }) => !options.includes('ro') && !kept.some(dir => directoryOf(source).startsWith(dir)))
    .map(
      ({ source, target }) =>
        `run.volumes no longer lists ${source}, so the release starts without the data in ${target}; ` +
        `the files stay on the hosts, and "${source}:${target}" mounts them again`,
    )
}

function volumesOf(release: Pick<Release, 'run'> | undefined): (settings.Volume & { source: string })[] {
  const volumes = release?.run.volumes
  return (Array.isArray(volumes) ? volumes : []).flatMap(volume => {
    const { source, ...rest } = settings.splitVolume(String(volume))
    return source === undefined ? [] : [{ source, ...rest }]
  })
}

/** Returns a volume's directory with a trailing slash. A name such as `db` is short for `./volumes/db`. */
function directoryOf(source: string): string {
  const path = /^[./$]/.test(source) ? source : `./volumes/${source}`
  return posix.join(path.replace(/^\./, '${FLEET_DATA}'), '/')
}
