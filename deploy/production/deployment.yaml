kind: Deployment
name: root.example:7200 # no other deployment accepts these files
complete: true # what is deleted from these files is removed
