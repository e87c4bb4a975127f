"""Apply rules to vectors, and record whose inputs they got and used."""
