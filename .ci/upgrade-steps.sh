# The upgrade steps of CHANGELOG.md that the samples and examples of the last release need. ".ci/run old-programs"
# applies them before it runs these programs. Each step is one line, which changes one file with sed:
#
#   upgrade_step 'words of the step in the changelog' docs/guides/jobs.md 's/oldName/newName/'
#
# shellcheck shell=sh
upgrade_step "compare a Python task's outbox row" clients/python/tests/test_examples.py 's/"60000ms"\}/"60000ms","meta":{"kelpie.task":"orders.invoice"}}/'
upgrade_step 'Replace these type names' docs/guides/long-jobs.md 's/ResumableJob/Job/'
upgrade_step 'Replace these type names' examples/nestjs/src/mail/newsletter.ts 's/ResumableJob/Job/'
upgrade_step 'Replace these type names' examples/nestjs/src/kelpie/handles.ts 's/ResumableHandler/Handler/'
upgrade_step 'Replace these type names' clients/typescript/test/types.ts 's/ResumableHandler, ResumableJob, Worker, WritingJob/Worker/; s/(Resumable|Writing)(Job|Handler)/\2/g'
upgrade_step 'to that object, or cast it' clients/typescript/test/types.ts 's/job satisfies Job/job as Job<{ file: string }>/'
