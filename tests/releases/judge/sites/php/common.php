<?php
function version() { return file_get_contents("/app/version"); }
