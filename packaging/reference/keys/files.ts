// Describes the keys of protocol/settings/files.ts.
import type { Notes } from './types.ts'

export const FILES: Notes = {
  files: {
    text: 'The [files](../guides/files.md) that a container mounts, each with exactly one of `source`, `content` and `secret`. `"./nginx.conf:/etc/nginx/nginx.conf"` is short for a `source` and its `target`.',
    keys: {
      source: 'A file or directory of the project, relative to the deploy file. It becomes part of the release.',
      content: 'The text of the file. With `interpolate: true` it may hold `${secret:NAME}`.',
      secret: 'The name of a secret, whose value is the file. The file is kept in memory.',
      target: { text: 'The absolute path in the container.', default: '`/run/secrets/NAME` for a secret' },
      volume: {
        text: "Makes a `source` writable. The named volume, or `NAME/PATH` in it, starts with the source's files, and each release applies the project's changes to it.",
        default: 'a read-only mount',
      },
      readOnly: { text: 'Mount the `volume` read-only, while another app writes to it.', default: '`false`' },
      mode: {
        text: 'The permissions in octal, such as `"0440"`. For a directory, those of each file in it.',
        default: '`0444`, or for a `source` `0644`, `0755` if executable, and `0600` or `0700` if private',
      },
      uid: { text: 'The owner, as an id in the container.', default: "the container's user" },
      gid: { text: 'The group, as an id in the container.', default: "the container's group" },
      exclude:
        "Patterns, as in `.gitignore`, for files of a directory to leave out. `.git`, `.env` files and a fleet's private keys are left out anyway.",
      include: 'Patterns for files of a directory to mount although they would be left out.',
    },
  },
  sharedVolumes:
    "The named volumes that belong to the `stack`. The stack's apps on one host that list a name [share its directory](../guides/files.md#share-a-volume).",
}
