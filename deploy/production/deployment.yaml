kind: Deployment
name: root.example:7200 # no other deployment accepts these files
maxRemovals: 5 # a run that would remove more resources changes nothing
complete: true # what is deleted from these files is removed
