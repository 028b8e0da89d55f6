/**
 * The file name of the deploy file's JSON Schema. Releases exclude every file with this name, so the name must not
 * clash with an app's own files.
 */
export const DEPLOY_SCHEMA = 'fleetd-deploy.schema.json'

/** The comment that points editors to the schema. Its path is relative, so that it works in every checkout. */
export const SCHEMA_LINE: string = `# yaml-language-server: $schema=./${DEPLOY_SCHEMA}`
